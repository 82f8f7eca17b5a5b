package atoll

import (
	"context"
	"fmt"
	"testing"
	"time"
)

func testBatches(t *testing.T, _ *cluster, b *Bucket) {
	ctx, name, meta := t.Context(), b.Name(), map[string]string{"a": "b"}
	equal(t, len(must(b.client.Batch(ctx, nil))(t)), 0)
	written := must(b.client.Batch(ctx, []Op{
		OpPut(name, "empty", []byte(nil), WithMeta(meta), WithTTL(time.Hour)), OpPut(name, "old", 1), OpPut(name, "plain", 1),
		OpChange(name, "counter", Increment(2)),
	}, WithW(All)))(t)
	equal(t, written[0].Write.SiblingCount, 1)
	results, err := b.client.Batch(ctx, []Op{
		OpGet(name, "empty"), OpGet(name, "absent"), OpTouch(name, "counter", WithoutExpiry()), OpTouch(name, "none", WithTTL(time.Hour)),
		OpDelete(name, "old", WithCausalContext(written[1].Write.Context)), OpChange(name, "plain", Add("a"), WithIdempotencyKey("mine")),
	})
	equal(t, fails(t, err, ErrBatchFailed, Unknown).Retryable, false)
	for i, found := range []bool{true, false, true, false, false} {
		equal(t, must(results[i].Found, results[i].Err)(t), found)
	}
	equal(t, fails(t, results[5].Err, ErrWrongType, NotApplied).IdempotencyKey, "mine")
	equal(t, results[0].Object.Siblings[0].Meta, meta)
	equal(t, results[0].Object.ExpiresAt().IsZero(), false)
	equal(t, get(t, b, "old").Exists(), false)

	var ops []Op
	for i := range maxBatchLines {
		ops = append(ops, OpGet(name, fmt.Sprint(i)))
	}
	results = must(b.client.Batch(ctx, append(ops, OpGet(name, "counter"))))(t)
	equal(t, must(results[maxBatchLines].Object.Text())(t), "2")
}

func testListings(t *testing.T, _ *cluster, b *Bucket) {
	ctx := t.Context()
	equal(t, must(collect(b.List(ctx, "")))(t), nil)
	equal(t, must(collect(b.ListDetails(ctx, "")))(t), nil)
	equal(t, must(collect(b.ListValues(ctx, "")))(t), nil)
	for i, key := range []string{"a", "b %", "c", "c", "d"} {
		must(b.Put(ctx, key, i))(t)
	}
	keys := b.List(ctx, "", WithStart("b"), WithEnd("d"), WithReverse(), WithPageSize(1))
	for range 2 {
		equal(t, must(collect(keys))(t), []string{"c", "b %"})
	}
	details := must(collect(b.ListDetails(ctx, "b")))(t)[0]
	equal(t, details, KeyDetails{"b %", 1, 1, details.StoredBytes, "application/json", "", details.LastModified, time.Time{}})
	entries := must(collect(b.ListValues(ctx, "", WithPageSize(2))))(t)
	equal(t, entries[1].Key+must(entries[1].Text())(t), "b %1")
	equal(t, len(entries[2].Siblings), 2)
}

func testWatches(t *testing.T, _ *cluster, b *Bucket) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var last error
	for state, err := range b.Watch(ctx, "k") {
		switch last = err; {
		case err != nil, state.Deleted:
			cancel()
		case state.Exists():
			must(b.Delete(ctx, "k"))(t)
		default:
			must(b.Put(ctx, "k", "v"))(t)
		}
	}
	fails(t, last, context.Canceled, NotApplied)
}

func testFeeds(t *testing.T, c *cluster, b *Bucket) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	c.setBucket(t, b.Name(), "--feed-s 600", `"feed_s":600`)
	seen, cursor := map[string]Entry{}, ""
	follow := func(isDone func() bool) {
		for page, err := range b.Feed(ctx, cursor, WithShard(1, 1), WithPageSize(10)) {
			check(t, err)
			for _, change := range page.Changes {
				seen[change.Key] = change
			}
			if cursor = page.Cursor; isDone() {
				return
			}
		}
	}
	must(b.Put(ctx, "a %", "v"))(t)
	follow(func() bool { return seen["a %"].Exists() })
	equal(t, must(seen["a %"].Text())(t), "v")
	must(b.Put(ctx, "timer", "", WithTTL(time.Millisecond)))(t)
	must(b.Delete(ctx, "a %"))(t)
	follow(func() bool { return seen["a %"].Deleted && seen["timer"].Expired })

	c.setBucket(t, b.Name(), "--feed-s 900", `"feed_s":900`)
	fails(t, errOf(collect(b.Feed(ctx, cursor))), ErrCursorExpired, NotApplied)
}
