package atoll

import (
	"testing"
	"time"
)

const day = 24 * time.Hour

// testExpiries checks that an expiry that was asked for outlasts the bucket's TTL, and that other values keep sliding.
func testExpiries(t *testing.T, c *cluster, b *Bucket) {
	for name, flags := range map[string]string{"codes": "--ttl-s 30d", "sliding-sessions": "--ttl-s 30d --delete-wins"} {
		c.setBucket(t, name, flags, `"ttl_s":2592000`)
		bucket := b.client.Bucket(name)
		for _, row := range []struct {
			key     string
			options []Option
			left    time.Duration
		}{
			{"default", []Option{WithExpiresAt(time.Time{})}, 30 * day},
			{"short", []Option{WithTTL(day)}, day},
			{"long", []Option{WithExpiresAt(time.Now().Add(90 * day))}, 90 * day},
			{"equal", []Option{WithExpiresAt(time.Now().Add(30 * day))}, 30 * day},
			{"never", []Option{WithoutExpiry()}, 0},
			{"both", []Option{WithTTL(day), WithoutExpiry()}, day},
		} {
			must(bucket.Put(t.Context(), row.key, "1", row.options...))(t)
			must(b.client.Batch(t.Context(), []Op{OpPut(name, "batch-"+row.key, "1", row.options...)}))(t)
			for _, key := range []string{row.key, "batch-" + row.key} {
				t.Run(name+"/"+key, func(t *testing.T) { checkUpdates(t, bucket, key, row.left, row.key == "default") })
			}
		}
	}
}

// checkUpdates takes a time left of 0 for a value that never expires.
func checkUpdates(t *testing.T, b *Bucket, key string, left time.Duration, slides bool) {
	update := func(value string, options ...Option) time.Time {
		time.Sleep(5 * time.Millisecond)
		must(b.Update(t.Context(), key, func([]Version) (any, error) { return value, nil }, options...))(t)
		return get(t, b, key).ExpiresAt()
	}
	first := get(t, b, key).ExpiresAt()
	equal(t, first.IsZero(), left == 0)
	equal(t, max(time.Until(first), 0).Round(day), left)
	update("2")
	if last := update("3"); slides {
		equal(t, last.After(first), true)
	} else {
		equal(t, last, first)
	}
	equal(t, time.Until(update("4", WithTTL(2*day))).Round(day), 2*day)
}
