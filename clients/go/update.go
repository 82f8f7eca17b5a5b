package atoll

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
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
// a last-write-wins bucket if the value has changed since the read. An error of merge is returned unchanged.
//
// Without [WithTTL] the expiry is kept, and one that came from the bucket's TTL is renewed. Without [WithMeta],
// the metadata of the newest sibling is kept. Without [WithContentType], so is that sibling's content type,
// but a value that is stored as JSON keeps only a JSON type, such as application/ld+json.
// Text and bytes keep a JSON type only if they are JSON.
//
// In a last-write-wins bucket, concurrent updates lose nothing. Elsewhere they become siblings, and equal ones
// collapse, so count with [Increment] there. It refuses a CRDT with [ErrWrongType]. After [ErrOutcomeUnknown] it is not retryable,
// because merge could be applied twice.
func (b *Bucket) Update(ctx context.Context, key string, merge MergeFunc, options ...Option) (WriteResult, error) {
	if err := newRequest(forUpdate, "", "", options).err; err != nil {
		return WriteResult{}, err
	}
	u := updater{bucket: b, key: key, options: options}
	for round := 1; ; round++ {
		read, err := u.read(ctx)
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
		if value == KeepValue || value == DeleteValue && !read.Exists() {
			return WriteResult{Context: read.Context, ETag: read.ETag, SiblingCount: len(read.Siblings)}, nil
		}
		result, needsMerge, err := u.store(ctx, read, value)
		if !needsMerge || round == maxUpdateRounds {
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
	// content is a copy of the siblings, because a merge may alter them in place.
	content []Version
}

func parseUpdateRead(reply response) (updateRead, error) {
	object, err := parseRead(reply)
	content := slices.Clone(object.Siblings)
	for i, version := range content {
		content[i].Value = bytes.Clone(version.Value)
		content[i].Meta = maps.Clone(version.Meta)
	}
	return updateRead{object, reply.header.Get(headerCustomExpiry), reply.header.Get(headerReconciliation) == "lww", content}, err
}

// hasSameContent compares all that a touch leaves unchanged.
func hasSameContent(a, b Version) bool {
	return bytes.Equal(a.Value, b.Value) && a.Type == b.Type && a.ContentType == b.ContentType && maps.Equal(a.Meta, b.Meta)
}

// updater makes the reads and writes of one update.
type updater struct {
	bucket  *Bucket
	key     string
	options []Option
	// basis is the read whose context a write has.
	basis   Object
	resends int
}

func (u *updater) read(ctx context.Context) (updateRead, error) {
	get := objectRequest(forGet, http.MethodGet, u.bucket.name, u.key, optionsFor(forGet, u.options))
	read, err := send(ctx, u.bucket.client, get, parseUpdateRead)
	return read, err.orNil()
}

// store writes the result of one merge, and repeats that while the value is unchanged.
func (u *updater) store(ctx context.Context, merged updateRead, value any) (result WriteResult, needsMerge bool, err error) {
	read := merged
	isGuarded := merged.isLWW
	hasQuorum := slices.ContainsFunc(u.options, func(o Option) bool { return o.name == "WithR" || o.name == "WithW" })
	description := keepDescription(merged.Object, value)
	for {
		result, err = u.write(ctx, read, value, description, isGuarded)
		if failed := new(Error); errors.As(err, &failed) {
			failed.Retryable, failed.IdempotencyKey = failed.Retryable && failed.Outcome == NotApplied, ""
		}
		// After an unknown outcome, another write could apply the merge twice.
		if errors.Is(err, ErrOutcomeUnknown) {
			return result, false, err
		}
		// The cluster checks a condition with the bucket's quorums, which may be higher than the caller's.
		isUnchecked := hasQuorum && (errors.Is(err, ErrQuorumUnavailable) || errors.Is(err, ErrAbsenceUnconfirmed))
		if !isGuarded || !isUnchecked && !errors.Is(err, ErrPreconditionFailed) {
			return result, errors.Is(err, ErrConflict) || errors.Is(err, ErrTooManySiblings), err
		}
		next, readErr := u.read(ctx)
		switch {
		case readErr != nil:
			return result, false, readErr
		case isUnchecked && next.ETag == read.ETag:
			isGuarded = false
		case u.resends < maxUpdateResends && slices.EqualFunc(next.content, merged.content, hasSameContent):
			u.resends++
		default:
			return result, true, err
		}
		read = next
	}
}

func (u *updater) write(ctx context.Context, read updateRead, value any, description Option, isGuarded bool) (WriteResult, error) {
	// If the value was deleted between two rounds, the write keeps the earlier context, so that a session bucket refuses it.
	if read.Exists() || !u.basis.Exists() || !read.isLWW {
		u.basis = read.Object
	}
	options := slices.Concat(u.options, []Option{WithCausalContext(u.basis.Context)})
	if isGuarded {
		options = append(options, IfMatch(read.ETag))
	}
	if value == DeleteValue {
		return u.bucket.Delete(ctx, u.key, optionsFor(forDelete, options)...)
	}
	return u.bucket.Put(ctx, u.key, value, append(optionsFor(forPut, options), keepExpiry(read), description)...)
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
			WithContentType(cmp.Or(r.header.Get("Content-Type"), withCharsetOf(value, newest.ContentType))).apply(r)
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

var charsetParameter = regexp.MustCompile(`(?i);\s*charset=("[^"]*"|[^;"]*)`)

// withCharsetOf corrects the charset of a kept content type, because text and JSON are stored as UTF-8.
// A string that is not UTF-8 counts as bytes.
func withCharsetOf(value any, contentType string) string {
	_, isBytes := value.([]byte)
	if text, _ := value.(string); isBytes || !utf8.ValidString(text) {
		return contentType
	}
	return charsetParameter.ReplaceAllStringFunc(contentType, func(parameter string) string {
		name, charset, _ := strings.Cut(parameter, "=")
		if strings.EqualFold(strings.Trim(charset, `" `), "utf-8") {
			return parameter
		}
		return name + "=utf-8"
	})
}

func optionsFor(kind callKind, options []Option) []Option {
	return slices.DeleteFunc(slices.Clone(options), func(o Option) bool { return o.kinds&kind == 0 })
}
