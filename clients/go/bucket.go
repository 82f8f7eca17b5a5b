package atoll

import (
	"context"
	"net/http"
)

// Bucket is a namespace of keys, which are arbitrary bytes. It is safe for concurrent use.
type Bucket struct {
	client *Client
	name   string
}

// Bucket returns the bucket with this name. A bucket need not be created first.
func (c *Client) Bucket(name string) *Bucket { return &Bucket{c, name} }

// Name returns the name of the bucket.
func (b *Bucket) Name() string { return b.name }

func objectRequest(kind callKind, method, bucket, key string, options []Option) *request {
	r := newRequest(kind, method, "/v1/kv/"+escape(bucket)+"/"+escape(key), options)
	r.bucket = bucket
	if bucket == "" || key == "" {
		r.fail(invalid("neither the bucket's name nor the key may be empty"))
	}
	return r
}

// Get reads a key. An absent key is not an error: see [Object.Exists].
func (b *Bucket) Get(ctx context.Context, key string, options ...Option) (Object, error) {
	object, err := send(ctx, b.client, objectRequest(forGet, http.MethodGet, b.name, key, options), parseRead)
	return object, err.orNil()
}

// Put stores a []byte or a string verbatim, and any other value as encoding/json does. The value replaces the versions
// of [WithCausalContext]. It becomes a sibling of all others, unless the bucket is last-write-wins.
//
// A value that JSON would not keep fails with [ErrInvalidArgument]: one that contains a struct with content
// but no exported field.
func (b *Bucket) Put(ctx context.Context, key string, value any, options ...Option) (WriteResult, error) {
	r := objectRequest(forPut, http.MethodPut, b.name, key, options)
	r.setValue(value)
	result, err := send(ctx, b.client, r, parseWrite)
	return result, err.orNil()
}

// Delete removes the versions of [WithCausalContext], or else those that a read finds.
func (b *Bucket) Delete(ctx context.Context, key string, options ...Option) (WriteResult, error) {
	result, err := send(ctx, b.client, objectRequest(forDelete, http.MethodDelete, b.name, key, options), parseWrite)
	return result, err.orNil()
}

// Touch sets only the expiry, and reports whether the key has a value. It never undoes a delete or a newer write.
// The default is the bucket's TTL. A plain value can be touched only in a last-write-wins bucket.
func (b *Bucket) Touch(ctx context.Context, key string, options ...Option) (bool, error) {
	r := objectRequest(forTouch, http.MethodPatch, b.name, key, options)
	found, err := send(ctx, b.client, r, func(reply response) (bool, error) {
		_, err := parseWrite(reply)
		return reply.status != http.StatusNotFound, err
	})
	return found, err.orNil()
}

// TouchAndGet is like [Bucket.Touch], and returns the key's state. It also needs the read scope.
// An absent key is not an error, so a session check must test [Object.Exists].
func (b *Bucket) TouchAndGet(ctx context.Context, key string, options ...Option) (Object, error) {
	r := objectRequest(forTouch, http.MethodPatch, b.name, key, options)
	object, err := send(ctx, b.client, r.withQuery("return_body", "true"), parseObject)
	return object, err.orNil()
}
