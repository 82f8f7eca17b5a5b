package atoll

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"net/http"
	"net/url"
	"time"
)

// KeyDetails describes a key of a listing.
type KeyDetails struct {
	Key string `json:"key"`
	// SiblingCount is 0 if the key has been deleted since it was listed.
	SiblingCount int `json:"siblings"`
	// Bytes is the size of all versions as a get returns them. StoredBytes includes the metadata of a CRDT.
	Bytes       int64 `json:"bytes"`
	StoredBytes int64 `json:"stored_bytes"`
	// ContentType and Type are set if all versions agree.
	ContentType  string    `json:"content_type"`
	Type         string    `json:"type"`
	LastModified time.Time `json:"last_modified"`
	// ExpiresAt is zero if any version never expires.
	ExpiresAt time.Time `json:"expires_at"`
}

type pageJSON struct {
	Keys    []string     `json:"keys"`
	Details []KeyDetails `json:"details"`
	Values  []entryJSON  `json:"values"`
	Cursor  string       `json:"cursor"`
}

// List yields the keys with a prefix, which may be empty, in byte order. It fetches pages as they are needed,
// and is not a snapshot. An error ends it; continue from the last key with [WithStart], or [WithEnd] in reverse.
//
// A page is tried up to four times, each with the full timeout, so limit a listing with its context. It needs a read
// quorum for all keys: with two hosts down, use WithR(One), which may miss recent writes.
func (b *Bucket) List(ctx context.Context, prefix string, options ...Option) iter.Seq2[string, error] {
	return list(ctx, b.client, b.listRequest(prefix, options), func(page pageJSON) ([]string, error) {
		return convertAll(page.Keys, url.PathUnescape)
	})
}

// ListDetails is like [Bucket.List], with sizes, types and times. It costs a read per key, and needs the read scope too.
func (b *Bucket) ListDetails(ctx context.Context, prefix string, options ...Option) iter.Seq2[KeyDetails, error] {
	r := b.listRequest(prefix, options).withQuery("details", "true")
	return list(ctx, b.client, r, func(page pageJSON) ([]KeyDetails, error) {
		return convertAll(page.Details, func(details KeyDetails) (_ KeyDetails, err error) {
			details.Key, err = url.PathUnescape(details.Key)
			return details, err
		})
	})
}

// ListValues is like [Bucket.List], with the state of each key. It needs the read scope too.
// Each key of a page costs a read, so use [WithPageSize] if you need only a few.
func (b *Bucket) ListValues(ctx context.Context, prefix string, options ...Option) iter.Seq2[Entry, error] {
	r := b.listRequest(prefix, options).withQuery("values", "true")
	r.isBulk = true
	return list(ctx, b.client, r, func(page pageJSON) ([]Entry, error) { return convertAll(page.Values, entryJSON.entry) })
}

func (b *Bucket) listRequest(prefix string, options []Option) *request {
	r := newRequest(forList, http.MethodGet, "/v1/kv/"+escape(b.name), options)
	r.bucket = b.name
	return r.withQuery("prefix", prefix)
}

func list[T any](ctx context.Context, c *Client, r *request, itemsOf func(pageJSON) ([]T, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		// A page can be empty and still have a cursor.
		for cursor, more := "", true; more; more = cursor != "" {
			items, err := sendInRounds(ctx, c, r.withQuery("cursor", cursor), func(reply response) ([]T, error) {
				var page pageJSON
				if err := json.Unmarshal(reply.body, &page); err != nil {
					return nil, err
				}
				cursor = page.Cursor
				return itemsOf(page)
			})
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
		}
	}
}

func sendInRounds[T any](ctx context.Context, c *Client, r *request, parse func(response) (T, error)) (_ T, failure *Error) {
	ctx, span := c.startSpan(ctx, r.operation, r.bucket)
	defer func() { span.end(failure) }()
	for round := 1; ; round++ {
		result, err := sendInSpan(ctx, c, span, r, parse)
		if err == nil || !err.Retryable || round == maxRounds || err.RetryAfter >= cmp.Or(r.timeout, c.timeout) {
			return result, err
		}
		if err := c.sleep(ctx, err.RetryAfter+backoff(round-1)); err != nil {
			return result, err
		}
	}
}
