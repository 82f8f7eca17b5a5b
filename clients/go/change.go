package atoll

import (
	"context"
	"net/http"
	"unicode/utf8"
)

// Change is an operation on a CRDT: [Increment] for a counter, [Assign] for a register, [Add], [Remove] or
// [SetChange] for a set, and [Fields], [Drop] or [MapChange] for a map. Concurrent changes merge.
type Change interface {
	// document returns the JSON form, and reports invalid parts to the request.
	document(*request) map[string]any
}

// Fields changes fields of a map. Maps nest up to four levels deep.
type Fields map[string]Change

// MapChange drops fields of a map, and then changes fields.
type MapChange struct {
	Update Fields
	Drop   []string
}

// SetChange removes members of a set, and then adds members.
type SetChange struct {
	Add, Remove []string
}

type increment int64

type assignment struct{ value any }

// Increment adds to a counter. The amount may be negative.
func Increment(amount int64) Change { return increment(amount) }

// Assign sets a register to the JSON of value, or a counter to an integer.
func Assign(value any) Change { return assignment{value} }

// Add adds members to a set.
func Add(members ...string) Change { return SetChange{Add: append([]string{}, members...)} }

// Remove removes members from a set.
func Remove(members ...string) Change { return SetChange{Remove: members} }

// Drop removes fields from a map.
func Drop(fields ...string) Change { return MapChange{Drop: fields} }

func (c increment) document(*request) map[string]any { return map[string]any{"increment": int64(c)} }

func (c assignment) document(r *request) map[string]any {
	r.protectAssignment()
	return map[string]any{"set": c.value}
}

func (c SetChange) document(r *request) map[string]any {
	r.checkRemoval(len(c.Remove) > 0)
	document := map[string]any{}
	// Even an empty "add" creates an absent set, so a removal has none.
	if c.Add != nil {
		document["add"] = r.checkNames(c.Add...)
	}
	if c.Add == nil || len(c.Remove) > 0 {
		document["remove"] = r.checkNames(c.Remove...)
	}
	return document
}

func (f Fields) document(r *request) map[string]any {
	update := map[string]any{}
	for name, change := range f {
		r.checkNames(name)
		update[name] = r.changeDocument(change)
	}
	return map[string]any{"update": update}
}

func (c MapChange) document(r *request) map[string]any {
	r.checkRemoval(len(c.Drop) > 0)
	document := map[string]any{}
	if c.Update != nil {
		document = c.Update.document(r)
	}
	if c.Update == nil || len(c.Drop) > 0 {
		document["drop"] = r.checkNames(c.Drop...)
	}
	return document
}

// checkNames refuses names that encoding/json would alter. Its result is never nil, which would become null.
func (r *request) checkNames(names ...string) []string {
	for _, name := range names {
		if !utf8.ValidString(name) {
			r.fail(invalid("members and field names must be UTF-8"))
		}
	}
	return append([]string{}, names...)
}

func (r *request) changeDocument(change Change) map[string]any {
	if change == nil {
		r.fail(invalid("a change is nil"))
		return nil
	}
	return change.document(r)
}

// Change applies a change to a CRDT. The first change of a key sets its type. The expiry stays, unless the
// call or the bucket has a TTL.
func (b *Bucket) Change(ctx context.Context, key string, change Change, options ...Option) error {
	_, err := send(ctx, b.client, b.changeRequest(key, change, options), parseWrite)
	return err.orNil()
}

// ChangeAndGet is like [Bucket.Change], and returns the new state. It also needs the read scope.
func (b *Bucket) ChangeAndGet(ctx context.Context, key string, change Change, options ...Option) (Object, error) {
	object, err := send(ctx, b.client, b.changeRequest(key, change, options).withQuery("return_body", "true"), parseObject)
	return object, err.orNil()
}

func (b *Bucket) changeRequest(key string, change Change, options []Option) *request {
	r := objectRequest(forChange, http.MethodPost, b.name, key, options)
	r.setValue(r.changeDocument(change))
	return r
}
