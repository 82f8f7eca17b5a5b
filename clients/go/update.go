package atoll

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
)

// MergeFunc turns zero or more siblings into a value as for [Bucket.Put], or into an [UpdateAction].
type MergeFunc func(siblings []Version) (any, error)

// UpdateAction is what a [MergeFunc] can return instead of a value.
type UpdateAction int

// The actions of an update.
const (
	KeepValue   UpdateAction = iota // Write nothing.
	DeleteValue                     // Delete the siblings.
)

// Update reads a key, and replaces its siblings with the result of merge. That runs again after a conflict, and in
// a last-write-wins bucket if the key has changed since the read. An error of merge is returned unchanged.
//
// Without [WithTTL] the expiry is kept, and one that came from the bucket's TTL is renewed. Without [WithMeta],
// the metadata of the newest sibling is kept. Without [WithContentType], so is that sibling's content type,
// but a value that is stored as JSON keeps only a JSON type, such as application/ld+json.
// Text and bytes keep a JSON type only if they are JSON.
//
// Update is not atomic: concurrent updates become siblings, and equal ones collapse, so count with
// [Increment] instead. It refuses a CRDT with [ErrWrongType]. After [ErrOutcomeUnknown] it is not retryable,
// because merge could be applied twice.
func (b *Bucket) Update(ctx context.Context, key string, merge MergeFunc, options ...Option) (WriteResult, error) {
	if err := newRequest(forUpdate, "", "", options).err; err != nil {
		return WriteResult{}, err
	}
	var basis Object
	for round := 1; ; round++ {
		read, err := b.readForUpdate(ctx, key, optionsFor(forGet, options))
		if err != nil {
			return WriteResult{}, err
		}
		if slices.ContainsFunc(read.Siblings, func(v Version) bool { return v.Type != "" }) {
			return WriteResult{}, newError(ErrWrongType, "Update would replace a CRDT with a plain value: use Change")
		}
		// If the value was deleted between two rounds, the write keeps the earlier context, so that a session bucket refuses it.
		if read.Exists() || !basis.Exists() || !read.isLWW {
			basis = read.Object
		}
		value, err := merge(slices.Clone(read.Siblings))
		if err != nil {
			return WriteResult{}, err
		}
		result, err := b.replace(ctx, key, read, value, slices.Concat(options, []Option{WithCausalContext(basis.Context)}))
		if failed := new(Error); errors.As(err, &failed) {
			failed.Retryable, failed.IdempotencyKey = failed.Retryable && failed.Outcome == NotApplied, ""
		}
		isConflict := errors.Is(err, ErrConflict) || errors.Is(err, ErrTooManySiblings) || errors.Is(err, ErrPreconditionFailed)
		// After an unknown outcome, another round could apply merge twice.
		if !isConflict || errors.Is(err, ErrOutcomeUnknown) || round == maxUpdateRounds {
			return result, err
		}
		if err := b.client.sleep(ctx, backoff(round)); err != nil {
			return WriteResult{}, err
		}
	}
}

// updateRead is what an update reads.
type updateRead struct {
	Object
	// customExpiry is a time or "never" if the bucket has a TTL and the expiry does not come from it.
	customExpiry string
	// isLWW is true if a write without a condition would replace a newer value.
	isLWW bool
}

func parseUpdateRead(reply response) (updateRead, error) {
	object, err := parseRead(reply)
	return updateRead{object, reply.header.Get(headerCustomExpiry), reply.header.Get(headerReconciliation) == "lww"}, err
}

func (b *Bucket) readForUpdate(ctx context.Context, key string, options []Option) (updateRead, error) {
	read, err := send(ctx, b.client, objectRequest(forGet, http.MethodGet, b.name, key, options), parseUpdateRead)
	return read, err.orNil()
}

func (b *Bucket) replace(ctx context.Context, key string, read updateRead, value any, options []Option) (WriteResult, error) {
	if read.isLWW {
		options = append(options, IfMatch(read.ETag))
	}
	switch {
	case value == KeepValue, value == DeleteValue && !read.Exists():
		return WriteResult{Context: read.Context, ETag: read.ETag, SiblingCount: len(read.Siblings)}, nil
	case value == DeleteValue:
		return b.Delete(ctx, key, optionsFor(forDelete, options)...)
	}
	return b.Put(ctx, key, value, append(optionsFor(forPut, options), keepExpiry(read), keepDescription(read.Object, value))...)
}

// keepExpiry makes a put keep the expiry of a read. Unlike the parameter, the header yields to the bucket's TTL,
// so a session keeps sliding.
func keepExpiry(read updateRead) Option {
	if read.customExpiry != "" {
		return queryOption("keepExpiry", forPut, "expiry", read.customExpiry)
	}
	return headerOption("keepExpiry", forPut, headerExpiresAt, formatTime(read.ExpiresAt()))
}

// keepDescription gives a put the metadata and content type of the newest sibling, unless earlier options have set them.
func keepDescription(read Object, value any) Option {
	if !read.Exists() {
		return Option{}
	}
	newest := slices.MaxFunc(read.Siblings, func(a, b Version) int {
		return cmp.Or(a.LastModified.Compare(b.LastModified), cmp.Compare(a.ETag, b.ETag))
	})
	return Option{"keepDescription", forPut, func(r *request) {
		if !r.hasMeta {
			WithMeta(newest.Meta).apply(r)
		}
		if fitsContentType(value, newest.ContentType) {
			WithContentType(cmp.Or(r.header.Get("Content-Type"), newest.ContentType)).apply(r)
		}
	}}
}

// fitsContentType reports whether a value can have this type. A JSON type needs JSON, and any other text or bytes.
func fitsContentType(value any, contentType string) bool {
	name, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	name = strings.TrimSpace(name)
	isJSON := name == "application/json" || strings.HasSuffix(name, "+json")
	switch value := value.(type) {
	case []byte:
		return !isJSON || json.Valid(value)
	case string:
		return !isJSON || json.Valid([]byte(value))
	}
	return isJSON
}

func optionsFor(kind callKind, options []Option) []Option {
	return slices.DeleteFunc(slices.Clone(options), func(o Option) bool { return o.kinds&kind == 0 })
}
