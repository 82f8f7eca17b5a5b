package atoll

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const (
	headerContext        = "X-Atoll-Context"
	headerCustomExpiry   = "X-Atoll-Custom-Expiry"
	headerExpiresAt      = "X-Atoll-Expires-At"
	headerHedge          = "X-Atoll-Hedge"
	headerMetaPrefix     = "X-Atoll-Meta-"
	headerNotServing     = "X-Atoll-Not-Serving"
	headerReconciliation = "X-Atoll-Reconciliation"
	headerRepeated       = "X-Atoll-Repeated"
	headerRequireServing = "X-Atoll-Require-Serving"
	headerTimeout        = "X-Atoll-Timeout-Ms"
	// The lower case is deliberate: see newHTTPRequest.
	headerIdempotencyKey = "idempotency-key"
)

// request can be sent to any endpoint, any number of times.
type request struct {
	kind callKind
	// operation and bucket name the span.
	operation, bucket string
	method, path      string
	query             url.Values
	header            http.Header
	body              []byte
	idempotencyKey    string
	// defaultKey replaces the random idempotency key in an operation of a batch.
	defaultKey string
	// A timeout of 0 stands for the client's.
	timeout time.Duration

	isWrite, isWatch, isProbe bool
	// isBulk is true for a request about many values, which is hedged late.
	isBulk bool
	// isRepeated is true if an earlier call may have applied the write.
	isRepeated bool
	// mayBeAbsent is true if not_found is a result.
	mayBeAbsent bool
	// These are true if the caller has passed the causal context or the ETag of a read that found nothing.
	hasAbsentContext, hasEmptyETag bool
	// hasMeta is true if the caller has passed metadata, which may be empty.
	hasMeta bool

	// err is the first invalid argument. Such a request is never sent.
	err *Error
}

var operationNames = map[callKind]string{
	forGet: "get", forPut: "put", forDelete: "delete", forChange: "change", forTouch: "touch",
	forList: "list", forWatch: "watch", forFeed: "feed", forBatch: "batch",
}

func newRequest(kind callKind, method, path string, options []Option) *request {
	r := &request{kind: kind, operation: operationNames[kind], method: method, path: path, query: url.Values{}, header: http.Header{}}
	r.isWrite, r.mayBeAbsent = kind&(forWrites|forWriteOps) != 0, kind&(forGet|forWatch|forTouch) != 0
	for _, option := range options {
		if option.kinds&kind != 0 {
			option.apply(r)
		} else if option.apply != nil {
			r.fail(invalid("%s does not apply to this call", option.name))
		}
	}
	// A router refuses to get both, so the TTL wins here.
	if r.query.Has("ttl_s") {
		r.query.Del("expiry")
	}
	r.fail(checkHeader(r.header))
	r.checkRemoval(kind&(forDelete|forOpDelete) != 0)
	// A change looks for an earlier call anyway. A counter remembers only a few retries, which first attempts must not displace.
	r.isRepeated = r.idempotencyKey != "" && kind&(forChange|forOpChange) == 0
	if r.isWrite && r.idempotencyKey == "" {
		r.idempotencyKey = cmp.Or(r.defaultKey, rand.Text())
	}
	return r
}

func (r *request) fail(err *Error) { r.err = cmp.Or(r.err, err) }

// checkRemoval refuses a removal that could remove what the caller has not read.
func (r *request) checkRemoval(removes bool) {
	if removes && (r.hasAbsentContext || r.hasEmptyETag && r.header.Get(headerContext) == "") {
		r.fail(invalid("the read found nothing to remove"))
	}
}

// protectAssignment keeps an assignment from overwriting what was written since a read that found nothing.
func (r *request) protectAssignment() {
	if !r.hasAbsentContext {
		return
	}
	if r.kind == forOpChange {
		r.fail(invalid("the read found nothing, so Assign needs a condition, which a batch cannot send: use Bucket.Change"))
	}
	IfAbsent().apply(r)
}

// withQuery returns a copy with a parameter set.
func (r *request) withQuery(name, value string) *request {
	next := *r
	next.query, next.header = maps.Clone(r.query), maps.Clone(r.header)
	next.query.Set(name, value)
	return &next
}

func (r *request) setValue(value any) {
	contentType := "application/json"
	if v := reflect.ValueOf(value); value == nil || v.Kind() == reflect.Pointer && v.IsNil() {
		r.fail(invalid("the value is nil"))
	}
	switch value := value.(type) {
	case Change, map[string]Change:
		r.fail(invalid("a change is not a value: send it with Change"))
	case io.Reader, Version, *Version, []Version, Object, *Object, Entry, *Entry, UpdateAction:
		r.fail(invalid("the JSON of a %T is not its content: pass the bytes or the decoded value", value))
	case []byte:
		// An abandoned attempt may read the body after the call has returned.
		r.body, contentType = bytes.Clone(value), "application/octet-stream"
	case string:
		r.body, contentType = []byte(value), "text/plain; charset=utf-8"
	default:
		r.body = r.encodeJSON(value)
	}
	r.header.Set("Content-Type", cmp.Or(r.header.Get("Content-Type"), contentType))
}

func (r *request) encodeJSON(value any) []byte {
	var buffer bytes.Buffer
	encoder := json.NewEncoder(&buffer)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value); err != nil {
		r.fail(invalid("%w", err))
	}
	r.fail(checkNoLoss(value, buffer.Bytes()))
	return bytes.TrimSuffix(buffer.Bytes(), []byte("\n"))
}

func (r *request) setTTL(ttl time.Duration) {
	if ttl <= 0 {
		r.fail(invalid("a TTL must be positive, not %v", ttl))
	}
	r.query.Set("ttl_s", strconv.FormatInt(int64((ttl-1)/time.Second+1), 10))
}

// escape makes one path segment that path cleaning leaves alone.
func escape(name string) string {
	if name == "." || name == ".." {
		return strings.Repeat("%2E", len(name))
	}
	return url.PathEscape(name)
}

var headerName = regexp.MustCompile("^[\\w!#$%&'*+.^`|~-]+$")

// checkHeader refuses what HTTP would not carry unchanged. It never shows a value, which may be a secret.
func checkHeader(header http.Header) *Error {
	for name, values := range header {
		if !headerName.MatchString(name) {
			return invalid("%q is not a valid header name", name)
		}
		if value := values[0]; value != strings.TrimSpace(value) || strings.ContainsFunc(value, func(c rune) bool { return c < ' ' && c != '\t' || c > '~' }) {
			return invalid("%s must be printable ASCII, without leading or trailing spaces", name)
		}
	}
	return nil
}

func checkTimeout(timeout time.Duration) *Error {
	if timeout <= 0 || timeout > maxTimeout {
		return invalid("a timeout must be positive and at most %v, not %v", maxTimeout, timeout)
	}
	return nil
}
