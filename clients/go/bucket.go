package atoll

import (
	"context"
	"errors"
	"net/http"
	"slices"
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

// MergeFunc turns zero or more siblings into a value as for [Bucket.Put], or into an [UpdateAction].
type MergeFunc func(siblings []Version) (any, error)

// UpdateAction is what a [MergeFunc] can return instead of a value.
type UpdateAction int

// The actions of an update.
const (
	KeepValue   UpdateAction = iota // Write nothing.
	DeleteValue                     // Delete the siblings.
)

// Update reads a key, and replaces its siblings with the result of merge, which runs again after a conflict.
// An error of merge is returned unchanged. Without [WithTTL] the expiry is kept, and one that came from
// the bucket's TTL is renewed. The metadata is not kept.
//
// Update is not atomic: concurrent updates become siblings, and equal ones collapse, so count with
// [Increment] instead. It refuses a CRDT with [ErrWrongType]. After [ErrOutcomeUnknown] it is not retryable,
// because merge could be applied twice.
func (b *Bucket) Update(ctx context.Context, key string, merge MergeFunc, options ...Option) (WriteResult, error) {
	if err := newRequest(forUpdate, "", "", options).err; err != nil {
		return WriteResult{}, err
	}
	for round := 1; ; round++ {
		read, err := b.readForUpdate(ctx, key, optionsFor(forGet, options))
		if err != nil {
			return WriteResult{}, err
		}
		if slices.ContainsFunc(read.Siblings, func(v Version) bool { return v.Type != "" }) {
			return WriteResult{}, newError(ErrWrongType, "Update would replace a CRDT with a plain value: use Change")
		}
		value, err := merge(slices.Clone(read.Siblings))
		if err != nil {
			return WriteResult{}, err
		}
		result, err := b.replace(ctx, key, read, value, options)
		if failed := new(Error); errors.As(err, &failed) {
			failed.Retryable, failed.IdempotencyKey = failed.Retryable && failed.Outcome == NotApplied, ""
		}
		isConflict := errors.Is(err, ErrConflict) || errors.Is(err, ErrTooManySiblings)
		// After an unknown outcome, another round could apply merge twice.
		if !isConflict || errors.Is(err, ErrOutcomeUnknown) || round == maxUpdateRounds {
			return result, err
		}
		if err := b.client.sleep(ctx, backoff(round)); err != nil {
			return WriteResult{}, err
		}
	}
}

func (b *Bucket) readForUpdate(ctx context.Context, key string, options []Option) (updateRead, error) {
	read, err := send(ctx, b.client, objectRequest(forGet, http.MethodGet, b.name, key, options), parseUpdateRead)
	return read, err.orNil()
}

func (b *Bucket) replace(ctx context.Context, key string, read updateRead, value any, options []Option) (WriteResult, error) {
	options = slices.Concat(options, []Option{WithCausalContext(read.Context), keepExpiry(read)})
	switch {
	// A delete without a context would remove a value that was written after the read.
	case value == KeepValue, value == DeleteValue && !read.Exists():
		return WriteResult{Context: read.Context, ETag: read.ETag, SiblingCount: len(read.Siblings)}, nil
	case value == DeleteValue:
		return b.Delete(ctx, key, optionsFor(forDelete, options)...)
	}
	return b.Put(ctx, key, value, optionsFor(forPut, options)...)
}

func optionsFor(kind callKind, options []Option) []Option {
	return slices.DeleteFunc(slices.Clone(options), func(o Option) bool { return o.kinds&kind == 0 })
}
