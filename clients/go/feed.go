package atoll

import (
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"time"
)

// FeedPage is a page of a bucket's change feed.
type FeedPage struct {
	// Changes has the latest state of each changed key. A state can come again.
	Changes []Entry
	// Cursor is to be saved after the changes are handled, also if there are none: an old one expires.
	Cursor string
	// More is false once the consumer has caught up.
	More bool
	// Lag is how far the cursor is behind.
	Lag time.Duration
}

// Feed yields the pages of the change feed after cursor. With an empty cursor, it starts with all existing keys.
// Once it has caught up, it yields a page every second, which may be empty. The bucket needs the property feed_s.
//
// Once a router has responded, it retries transient failures, and logs them to [Config.Logger]. Any other error
// ends it, as does the end of ctx, which is yielded as an error. After [ErrCursorExpired], start again with an empty
// copy and an empty cursor.
func (b *Bucket) Feed(ctx context.Context, cursor string, options ...Option) iter.Seq2[FeedPage, error] {
	return func(yield func(FeedPage, error) bool) {
		r := newRequest(forFeed, http.MethodGet, "/v1/feeds/"+escape(b.name), options)
		r.bucket = b.name
		r.isBulk = true
		if cursor != "" {
			r.query.Set("cursor", cursor)
		}
		for hasReachedRouter := false; ; hasReachedRouter = true {
			page, err := send(ctx, b.client, r, parseFeedPage)
			switch {
			case err == nil:
				dueAt := time.Now().Add(feedPause)
				if !yield(page, nil) {
					return
				}
				r = r.withQuery("cursor", page.Cursor)
				if !page.More {
					err = b.client.sleep(ctx, time.Until(dueAt))
				}
			case err.Retryable && (hasReachedRouter || err.RequestID != ""):
				b.client.warnings.report(ctx, "feed", b.name, err)
				err = b.client.sleep(ctx, min(max(err.RetryAfter, feedPause), maxTimeout))
			}
			if err != nil {
				yield(FeedPage{}, err)
				return
			}
		}
	}
}

func parseFeedPage(reply response) (FeedPage, error) {
	var page struct {
		Changes []entryJSON `json:"changes"`
		Cursor  string      `json:"cursor"`
		More    bool        `json:"more"`
		LagS    int64       `json:"lag_s"`
	}
	if json.Unmarshal(reply.body, &page) != nil || page.Cursor == "" {
		return FeedPage{}, ErrBadAnswer
	}
	changes, err := convertAll(page.Changes, entryJSON.entry)
	return FeedPage{Changes: changes, Cursor: page.Cursor, More: page.More, Lag: time.Duration(page.LagS) * time.Second}, err
}
