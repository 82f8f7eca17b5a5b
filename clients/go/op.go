package atoll

import (
	"cmp"
	"encoding/json"
	"net/http"
)

// Op is an operation for [Client.Batch]. It takes the options of the single call, except for conditions and
// [WithConvert]. Quorums, durability and the timeout are options of the whole batch.
type Op struct {
	kind              callKind
	name, bucket, key string
	value             any
	change            Change
	options           []Option
}

// OpGet is [Bucket.Get] in a batch.
func OpGet(bucket, key string) Op { return Op{kind: forOpGet, name: "get", bucket: bucket, key: key} }

// OpPut is [Bucket.Put] in a batch.
func OpPut(bucket, key string, value any, options ...Option) Op {
	return Op{kind: forOpPut, name: "put", bucket: bucket, key: key, value: value, options: options}
}

// OpDelete is [Bucket.Delete] in a batch.
func OpDelete(bucket, key string, options ...Option) Op {
	return Op{kind: forOpDelete, name: "delete", bucket: bucket, key: key, options: options}
}

// OpChange is [Bucket.Change] in a batch.
func OpChange(bucket, key string, change Change, options ...Option) Op {
	return Op{kind: forOpChange, name: "change", bucket: bucket, key: key, change: change, options: options}
}

// OpTouch is [Bucket.Touch] in a batch.
func OpTouch(bucket, key string, options ...Option) Op {
	return Op{kind: forOpTouch, name: "touch", bucket: bucket, key: key, options: options}
}

// OpResult is the result of an [Op].
type OpResult struct {
	// Object is the result of a get.
	Object Object
	// Write is the result of a put or delete.
	Write WriteResult
	// Found reports whether a get or touch found a value.
	Found bool
	// Err is nil, or an [*Error] with the outcome and idempotency key of this operation.
	Err error
}

type opJSON struct {
	Op             string            `json:"op"`
	Bucket         string            `json:"bucket"`
	Key            string            `json:"key"`
	IdempotencyKey string            `json:"idempotency_key,omitzero"`
	Context        string            `json:"context,omitzero"`
	TTL            json.Number       `json:"ttl_s,omitzero"`
	Expiry         string            `json:"expiry,omitzero"`
	Meta           map[string]string `json:"meta,omitzero"`
	ContentType    string            `json:"content_type,omitzero"`
	Value          []byte            `json:"value_base64,omitzero"`
	Change         map[string]any    `json:"change,omitzero"`
}

// line is an operation in progress. It has the same idempotency key in all rounds.
type line struct {
	kind                     callKind
	encoded                  []byte
	idempotencyKey           string
	isRepeated, maybeApplied bool
	result                   OpResult
	err                      *Error
}

// line encodes the operation. If the caller has named the batch, an earlier call may have used defaultKey.
func (op Op) line(defaultKey string, isBatchNamed bool) (*line, *Error) {
	withDefaultKey := Option{"defaultKey", op.kind, func(r *request) { r.defaultKey = defaultKey }}
	r := objectRequest(op.kind, "", op.bucket, op.key, append([]Option{withDefaultKey}, op.options...))
	r.isRepeated = r.isRepeated || isBatchNamed && r.isWrite && op.kind != forOpChange
	document := opJSON{
		Op: op.name, Bucket: op.bucket, Key: escape(op.key), IdempotencyKey: r.idempotencyKey, Context: r.header.Get(headerContext),
		TTL: json.Number(r.query.Get("ttl_s")), Expiry: r.query.Get("expiry"), Meta: metaOf(r.header),
	}
	switch op.kind {
	case forOpPut:
		r.setValue(op.value)
		// A nil slice is an empty value, and must not be omitted.
		document.Value, document.ContentType = append([]byte{}, r.body...), r.header.Get("Content-Type")
	case forOpChange:
		document.Change = r.changeDocument(op.change)
	}
	encoded := append(r.encodeJSON(document), '\n')
	return &line{kind: op.kind, encoded: encoded, idempotencyKey: r.idempotencyKey, isRepeated: r.isRepeated}, r.err
}

func (l *line) isWrite() bool { return l.kind != forOpGet }

// parse returns an error only if the text is not from a router.
func (l *line) parse(text []byte) (OpResult, error) {
	var e entryJSON
	if json.Unmarshal(text, &e) != nil || e.Status < http.StatusOK || e.Status > http.StatusMultipleChoices && e.Code == "" {
		return OpResult{}, ErrBadAnswer
	}
	isAbsent := e.Code == ErrNotFound && l.kind&(forOpGet|forOpTouch) != 0
	switch {
	case e.Status > http.StatusMultipleChoices && !isAbsent:
		return OpResult{Err: e.toError(e.Status, e.Context)}, nil
	case l.kind == forOpGet:
		object, err := e.object()
		return OpResult{Object: object, Found: !isAbsent}, err
	case l.kind == forOpTouch:
		return OpResult{Found: !isAbsent}, nil
	case l.kind == forOpPut:
		// A router sends the count only if there are several versions.
		e.SiblingCount = cmp.Or(e.SiblingCount, 1)
	}
	return OpResult{Write: WriteResult{Context: e.Context, SiblingCount: e.SiblingCount}}, nil
}

// fail records a copy of err, with the outcome of all rounds so far.
func (l *line) fail(err Error) {
	l.maybeApplied = l.isWrite() && (l.maybeApplied || err.Outcome == Unknown)
	err.Outcome, err.IdempotencyKey = unknownIf(l.maybeApplied), l.idempotencyKey
	l.result, l.err = OpResult{Err: &err}, &err
}
