package atoll

import (
	"cmp"
	"context"
	"iter"
	"math/rand/v2"
	"net/http"
)

// Watch yields the state of a key, and then each update. With [WithCausalContext], it starts at the first state
// that this does not cover. It can skip or repeat a state, but never misses the latest.
//
// After the first state, it retries transient failures, and logs them to [Config.Logger]. Any other error ends it,
// as does the end of ctx, which is yielded as an error. Each watch holds a connection.
func (b *Bucket) Watch(ctx context.Context, key string, options ...Option) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		r := objectRequest(forWatch, http.MethodGet, b.name, key, options)
		var state Object
		var err *Error
		if seen := r.header.Get(headerContext); seen != "" {
			state, err = b.client.nextState(ctx, b.name, r, seen)
		} else {
			state, err = send(ctx, b.client, r, parseRead)
		}
		for yield(state, err.orNil()) && err == nil {
			state, err = b.client.nextState(ctx, b.name, r, state.Context)
		}
	}
}

func (c *Client) nextState(ctx context.Context, bucket string, get *request, seen string) (Object, *Error) {
	longest := watchPoll
	if c.regions.fallback != nil {
		longest = watchPollWithFallback
	}
	for failures := 0; ; {
		poll := get.withQuery("watch", "true")
		// Polls vary in length, so that watches do not stay in step.
		poll.isWatch, poll.timeout = true, longest-rand.N(longest/2)
		poll.header.Del(headerContext)
		WithCausalContext(seen).apply(poll)
		hasChanged := false
		state, err := send(ctx, c, poll, func(reply response) (Object, error) {
			hasChanged = reply.status != http.StatusNotModified
			return parseRead(reply)
		})
		switch {
		case err != nil && err.Retryable:
			c.warnings.report(ctx, "watch", bucket, err)
			if err := c.sleep(ctx, min(err.RetryAfter+backoff(failures), maxTimeout)); err != nil {
				return Object{}, err
			}
			failures++
		case err != nil || hasChanged:
			return state, err
		default:
			seen, failures = cmp.Or(state.Context, seen), 0
		}
	}
}
