package atoll

import (
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

func get(t *testing.T, b *Bucket, key string) Object {
	t.Helper()
	return must(b.Get(t.Context(), key))(t)
}

func text(t *testing.T, b *Bucket, key string) string {
	t.Helper()
	return must(get(t, b, key).Text())(t)
}

func testValues(t *testing.T, c *cluster, b *Bucket) {
	ctx := t.Context()
	for want, value := range map[string]any{"": []byte(nil), "\xff\x00": []byte{255, 0}, "Zoë": "Zoë", `{"<":1}`: map[string]int{"<": 1}} {
		must(b.Put(ctx, "k", value, WithCausalContext(get(t, b, "k").Context)))(t)
		equal(t, text(t, b, "k"), want)
	}
	meta, expiry := map[string]string{"device-id": "phone"}, time.Now().Add(time.Hour).Truncate(time.Second).UTC()
	written := must(b.Put(ctx, "full", "a,b", WithMeta(meta), WithContentType("text/csv"), WithExpiresAt(expiry), WithW(All), WithPW(One), WithDurability(Fsync)))(t)
	version := must(must(b.Get(ctx, "full", WithR(Replicas(min(2, len(c.config.Endpoints)))), WithPR(Majority), WithNotFoundOK()))(t).Version())(t)
	equal(t, version, Version{[]byte("a,b"), "text/csv", "", meta, written.ETag, version.LastModified, expiry})
	equal(t, version.LastModified.IsZero(), false)

	must(b.Delete(ctx, "full", WithCausalContext(written.Context)))(t)
	equal(t, get(t, b, "full").Deleted, true)
	fails(t, get(t, b, "full").Decode(new(int)), ErrNotFound, NotApplied)
}

func testKeys(t *testing.T, _ *cluster, b *Bucket) {
	keys := []string{".", "..", "/", "a/../b", "a//b/", "a b+c", "%2F?#&;=", "東京", "\xff\x00\n"}
	for _, key := range keys {
		must(b.Put(t.Context(), key, key))(t)
		equal(t, text(t, b, key), key)
		results := must(b.client.Batch(t.Context(), []Op{OpGet(b.Name(), key)}))(t)
		equal(t, must(results[0].Object.Text())(t), key)
		equal(t, must(collect(b.List(t.Context(), key)))(t), []string{key})
	}
	slices.Sort(keys)
	equal(t, must(collect(b.List(t.Context(), "", WithPageSize(2))))(t), keys)
}

func testSiblings(t *testing.T, _ *cluster, b *Bucket) {
	ctx := t.Context()
	must(b.Put(ctx, "k", "a", WithTTL(time.Hour), WithW(All)))(t)
	equal(t, must(b.Put(ctx, "k", "\xff", WithTTL(2*time.Hour)))(t).SiblingCount, 2)
	before := get(t, b, "k")
	fails(t, errOf(before.Bytes()), ErrSiblings, NotApplied)
	must(b.Update(ctx, "k", func(siblings []Version) (any, error) {
		return slices.Sorted(slices.Values(slices.Concat(siblings[0].Value, siblings[1].Value))), nil
	}, WithR(All), WithW(All)))(t)
	equal(t, text(t, b, "k"), "a\xff")
	equal(t, get(t, b, "k").ExpiresAt(), before.ExpiresAt())
	equal(t, before.ExpiresAt().IsZero(), false)

	update := func(key string, value any, err error) error {
		return errOf(b.Update(ctx, key, func([]Version) (any, error) { return value, err }))
	}
	equal(t, update("k", "ignored", io.EOF), io.EOF)
	check(t, update("k", KeepValue, nil))
	equal(t, text(t, b, "k"), "a\xff")
	check(t, update("k", DeleteValue, nil))
	equal(t, get(t, b, "k").Exists(), false)
	must(b.Update(ctx, "new", func([]Version) (any, error) { return DeleteValue, errOf(b.Put(ctx, "new", "concurrent")) }))(t)
	equal(t, text(t, b, "new"), "concurrent")
	check(t, b.Change(ctx, "counter", Increment(1)))
	fails(t, update("counter", 2, nil), ErrWrongType, NotApplied)
}

func testConditions(t *testing.T, _ *cluster, b *Bucket) {
	ctx := t.Context()
	first := must(b.Put(ctx, "k", 1, IfAbsent()))(t)
	err := fails(t, errOf(b.Put(ctx, "k", 2, IfAbsent())), ErrPreconditionFailed, NotApplied)
	equal(t, err.Status == 412 && err.RequestID != "" && err.IdempotencyKey != "", true)
	fails(t, errOf(b.Put(ctx, "k", 2, IfMatch(first.ETag), IfAbsent())), Code("bad_header"), NotApplied)
	must(b.Put(ctx, "k", 3, IfMatch("*"), IfMatch(first.ETag)))(t)
	fails(t, errOf(b.Delete(ctx, "k", IfMatch(first.ETag))), ErrPreconditionFailed, NotApplied)
	must(b.Delete(ctx, "k", IfMatch("*")))(t)
}

func testChanges(t *testing.T, _ *cluster, b *Bucket) {
	ctx := t.Context()
	for _, c := range []struct {
		kind   string
		change Change
		want   string
	}{
		{"counter", Increment(math.MaxInt64), "9223372036854775807"},
		{"register", Assign(nil), "null"},
		{"set", Add(), "[]"},
		{"set", Add("a", "b"), `["a","b"]`},
		{"set", SetChange{Add: []string{"c"}, Remove: []string{"a"}}, `["b","c"]`},
		{"set", Remove("b"), `["c"]`},
		{"set", Remove(), `["c"]`},
		{"map", Fields{"a": Fields{"b": Assign("c")}}, `{"a":{"b":"c"}}`},
		{"map", MapChange{Update: Fields{"n": Increment(2)}, Drop: []string{"a"}}, `{"n":2}`},
		{"map", Drop(), `{"n":2}`},
	} {
		version := must(must(b.ChangeAndGet(ctx, c.kind, c.change))(t).Version())(t)
		equal(t, version.Type+string(version.Value), c.kind+c.want)
	}
	shown := get(t, b, "map")
	for range 2 {
		check(t, b.Change(ctx, "map", Fields{"n": Increment(1)}, WithIdempotencyKey("click")))
	}
	check(t, b.Change(ctx, "map", Drop("n"), WithCausalContext(shown.Context)))
	equal(t, text(t, b, "map"), `{"n":1}`)

	must(b.Put(ctx, "plain", 5))(t)
	fails(t, b.Change(ctx, "plain", Increment(1)), ErrWrongType, NotApplied)
	check(t, b.Change(ctx, "plain", Increment(1), WithConvert()))
	equal(t, text(t, b, "plain"), "6")
}

func testTouches(t *testing.T, _ *cluster, b *Bucket) {
	ctx := t.Context()
	equal(t, must(b.Touch(ctx, "k", WithTTL(time.Hour)))(t), false)
	equal(t, must(b.TouchAndGet(ctx, "k", WithTTL(time.Hour)))(t).Exists(), false)
	check(t, b.Change(ctx, "k", Increment(1)))
	equal(t, time.Until(must(b.TouchAndGet(ctx, "k", WithTTL(5*time.Hour)))(t).ExpiresAt()).Round(time.Hour), 5*time.Hour)
	equal(t, must(b.Touch(ctx, "k", WithoutExpiry()))(t), true)
	equal(t, get(t, b, "k").ExpiresAt(), time.Time{})
}

func testCredentials(t *testing.T, c *cluster, b *Bucket) {
	put := func(config Config) error {
		return errOf(connect(t, config).Bucket(b.Name()).Put(t.Context(), "k", "v"))
	}
	fails(t, put(Config{Endpoints: c.config.Endpoints, CAFile: c.config.CAFile}), ErrUnauthorized, NotApplied)

	frozen := must(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer frozen.Close()
	router, down := c.config.Endpoints[0], strings.Replace(refusingEndpoint(t), "http", "https", 1)
	for code, config := range map[Code]Config{
		// The last of the three attempts is at the endpoint that is down.
		ErrUnreachable: {Endpoints: []string{down, router}},
		ErrTimeout:     {Endpoints: []string{router, "https://" + frozen.Addr().String()}, Timeout: time.Second},
	} {
		// A stalled router shows no certificate in time.
		until(t, func() bool {
			err := put(config)
			t.Log(err)
			return errors.As(err, new(*tls.CertificateVerificationError)) && errors.Is(err, code) &&
				strings.Contains(fails(t, err, code, NotApplied).Detail, "certificate")
		})
	}
}
