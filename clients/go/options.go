package atoll

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Option adjusts a call. One that does not apply makes the call fail with [ErrInvalidArgument].
// The zero Option does nothing.
type Option struct {
	name  string
	kinds callKind
	apply func(*request)
}

// callKind is a set of the calls that take options.
type callKind uint

const (
	forGet callKind = 1 << iota
	forPut
	forDelete
	forChange
	forTouch
	forUpdate
	forList
	forWatch
	forFeed
	forBatch
	forOpGet
	forOpPut
	forOpDelete
	forOpChange
	forOpTouch

	forWrites   = forPut | forDelete | forChange | forTouch
	forWriteOps = forOpPut | forOpDelete | forOpChange | forOpTouch
	forValues   = forPut | forOpPut | forUpdate
)

// Quorum is a number of replicas: one of the constants, or the result of [Replicas].
type Quorum string

// The named quorums.
const (
	One      Quorum = "one"
	Majority Quorum = "quorum"
	All      Quorum = "all"
	Any      Quorum = "any" // Only for WithW: one copy on any node.
)

// Replicas returns the quorum of n replicas.
func Replicas(n int) Quorum { return Quorum(strconv.Itoa(n)) }

// Durability says when a replica acknowledges a write.
type Durability string

// The levels of durability.
const (
	Fsync    Durability = "fsync"    // Once it is on disk.
	Buffered Durability = "buffered" // Before it is on disk.
)

func queryOption(name string, kinds callKind, parameter, value string) Option {
	return Option{name, kinds, func(r *request) {
		if value != "" {
			r.query.Set(parameter, value)
		}
	}}
}

func headerOption(name string, kinds callKind, header, value string) Option {
	return Option{name, kinds, func(r *request) {
		if value != "" {
			r.header.Set(header, value)
		}
	}}
}

// WithCausalContext passes the Context of a read. A put or delete replaces exactly
// the versions that were read, a change removes or assigns only what was read, and a watch starts after it.
//
// If the read found nothing, a delete, [Remove] or [Drop] refuses its Context. An [Assign] is then
// applied only if the key is still absent, and is refused in a batch.
func WithCausalContext(causalContext string) Option {
	kinds := (forWrites | forWriteOps | forWatch) &^ (forTouch | forOpTouch)
	token, isMarked := strings.CutPrefix(causalContext, absentMark)
	return Option{"WithCausalContext", kinds, func(r *request) {
		r.hasAbsentContext = r.hasAbsentContext || isMarked || token == ""
		if token != "" {
			r.header.Set(headerContext, token)
		}
	}}
}

// WithIdempotencyKey identifies a write, so that it counts once if it is repeated within ten minutes.
// By default, each call has a random key. In a batch, a write without a key of its own gets one that is
// made of the batch's key and its position.
func WithIdempotencyKey(key string) Option {
	return Option{"WithIdempotencyKey", forWrites | forWriteOps | forBatch, func(r *request) {
		if key == "" {
			r.fail(invalid("the idempotency key is empty"))
		}
		r.fail(checkHeader(http.Header{headerIdempotencyKey: {key}}))
		r.idempotencyKey = key
	}}
}

// WithTTL sets the expiry in a put, update, change or touch. It is rounded up to whole seconds.
func WithTTL(ttl time.Duration) Option {
	return Option{"WithTTL", forValues | forChange | forOpChange | forTouch | forOpTouch, func(r *request) { r.setTTL(ttl) }}
}

// WithoutExpiry makes a put or touch leave the value without an expiry, whatever the bucket's TTL.
// [WithTTL] overrides it.
func WithoutExpiry() Option {
	return queryOption("WithoutExpiry", forPut|forOpPut|forTouch|forOpTouch, "expiry", "never")
}

// WithExpiresAt sets the expiry in a put, whatever the bucket's TTL. [WithTTL] overrides it.
// With the zero time, the option does nothing.
func WithExpiresAt(at time.Time) Option {
	return queryOption("WithExpiresAt", forPut|forOpPut, "expiry", formatTime(at))
}

// formatTime returns an empty string for the zero time.
func formatTime(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return at.UTC().Format("2006-01-02T15:04:05.000Z")
}

// WithContentType sets the content type in a put or update.
func WithContentType(contentType string) Option {
	return headerOption("WithContentType", forValues, "Content-Type", contentType)
}

// WithMeta stores ASCII metadata with the value of a put or update. Names are stored in lower case.
// In an update it replaces the stored metadata, so an empty map clears that.
func WithMeta(meta map[string]string) Option {
	return Option{"WithMeta", forValues, func(r *request) {
		r.hasMeta = true
		for name, value := range meta {
			r.header.Set(headerMetaPrefix+name, value)
		}
	}}
}

// IfMatch makes a write fail with [ErrPreconditionFailed] unless the key has this ETag, or for "*" any value.
// It is not a lock: concurrent writers can both pass it.
//
// The empty ETag of an absent key means [IfAbsent]. A delete or touch refuses it, and so does
// a [Remove] or [Drop] without a causal context.
func IfMatch(etag string) Option {
	return Option{"IfMatch", forWrites, func(r *request) {
		condition := `"` + etag + `"`
		switch etag {
		case "":
			if r.kind&(forDelete|forTouch) != 0 {
				r.fail(invalid("the ETag is empty: the read found nothing to %s", r.operation))
			}
			r.hasEmptyETag = true
			IfAbsent().apply(r)
			return
		case "*":
			condition = etag
		}
		// Any ETag implies "*".
		if earlier := r.header.Get("If-Match"); earlier != "" && earlier != "*" && earlier != condition {
			r.fail(invalid("a write takes only one IfMatch"))
		}
		r.header.Set("If-Match", condition)
	}}
}

// IfAbsent makes a put or change fail with [ErrPreconditionFailed] if the key has a value.
// It is not a lock: concurrent writers can both pass it.
func IfAbsent() Option { return headerOption("IfAbsent", forPut|forChange, "If-None-Match", "*") }

// WithConvert makes a change first convert a plain JSON value to a CRDT.
func WithConvert() Option { return queryOption("WithConvert", forChange, "convert", "true") }

// WithR sets the read quorum of a get, update, listing, watch or batch.
func WithR(q Quorum) Option {
	return queryOption("WithR", forGet|forUpdate|forList|forWatch|forBatch, "r", string(q))
}

// WithW sets the write quorum of a write, update or batch.
func WithW(q Quorum) Option {
	return queryOption("WithW", forWrites|forUpdate|forBatch, "w", string(q))
}

// WithPR sets how many primary replicas must respond to a get, also that of an update.
func WithPR(q Quorum) Option { return queryOption("WithPR", forGet|forUpdate, "pr", string(q)) }

// WithPW sets how many primary replicas must acknowledge a write or update.
func WithPW(q Quorum) Option { return queryOption("WithPW", forWrites|forUpdate, "pw", string(q)) }

// WithDurability overrides the bucket's durability in a write, update or batch.
func WithDurability(d Durability) Option {
	return queryOption("WithDurability", forWrites|forUpdate|forBatch, "durability", string(d))
}

// WithNotFoundOK lets a get report a key as absent even if too few replicas confirm that.
func WithNotFoundOK() Option { return queryOption("WithNotFoundOK", forGet, "notfound_ok", "true") }

// WithTimeout overrides [Config.Timeout], except in a watch. It applies to each try for a page of a listing or feed,
// each request of a batch, and each read and write of an update.
func WithTimeout(timeout time.Duration) Option {
	return Option{"WithTimeout", forGet | forWrites | forUpdate | forList | forFeed | forBatch, func(r *request) {
		r.fail(checkTimeout(timeout))
		r.timeout = timeout
	}}
}

// WithStart limits a listing to this key and those after it.
func WithStart(key string) Option { return queryOption("WithStart", forList, "start", key) }

// WithEnd limits a listing to the keys before this one. An empty key sets no limit.
func WithEnd(key string) Option { return queryOption("WithEnd", forList, "end", key) }

// WithReverse makes a listing return the same keys from the last one.
func WithReverse() Option { return queryOption("WithReverse", forList, "reverse", "true") }

// WithPageSize sets the number of keys per request of a listing or feed, from 1 to 1,000.
func WithPageSize(keys int) Option {
	return queryOption("WithPageSize", forList|forFeed, "limit", strconv.Itoa(keys))
}

// WithShard limits a feed to one of several parts of the keys. The first part is 1.
func WithShard(part, parts int) Option {
	return queryOption("WithShard", forFeed, "shard", fmt.Sprintf("%d/%d", part, parts))
}
