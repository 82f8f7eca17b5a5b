package atoll

import (
	"bytes"
	"encoding"
	"encoding/json"
	"reflect"
	"strings"
	"sync"
)

// checkNoLoss refuses a value whose content encoding/json has dropped without an error.
func checkNoLoss(value any, encoded []byte) *Error {
	// Such a loss leaves an empty object, so most values need no search.
	if !bytes.Contains(encoded, []byte("{}")) {
		return nil
	}
	return lossSearch{}.inValue(reflect.ValueOf(value))
}

// lossSearch has the references that were searched. A field that encoding/json omits can lead into a cycle.
type lossSearch map[reference]bool

type reference struct {
	address uintptr
	length  int
	target  reflect.Type
}

func (s lossSearch) inValue(v reflect.Value) *Error {
	if !v.IsValid() || encodesItself(v) || s.revisits(v) {
		return nil
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return s.inValue(v.Elem())
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() != reflect.Uint8 {
			return s.inElements(v)
		}
	case reflect.Map:
		return s.inMap(v)
	case reflect.Struct:
		return s.inStruct(v)
	}
	return nil
}

func (s lossSearch) revisits(v reflect.Value) bool {
	var key reference
	switch v.Kind() {
	case reflect.Pointer:
		key = reference{v.Pointer(), 0, v.Type()}
	case reflect.Slice, reflect.Map:
		key = reference{v.Pointer(), v.Len(), v.Type()}
	default:
		return false
	}
	wasSearched := s[key]
	s[key] = true
	return wasSearched
}

func (s lossSearch) inElements(v reflect.Value) *Error {
	for i := range v.Len() {
		if err := s.inValue(v.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (s lossSearch) inMap(v reflect.Value) *Error {
	for _, element := range v.Seq2() {
		if err := s.inValue(element); err != nil {
			return err
		}
	}
	return nil
}

// inStruct accepts unexported fields beside exported ones, because that is how Go keeps state out of JSON.
func (s lossSearch) inStruct(v reflect.Value) *Error {
	// The state of a lock is no content.
	if v.Type().PkgPath() == "sync" && v.Type() != reflect.TypeFor[sync.Map]() {
		return nil
	}
	exported, hasHiddenContent := s.fieldsOf(v)
	if len(exported) == 0 && hasHiddenContent {
		return invalid("a %v would be stored as {}: export its fields, give it a MarshalJSON method, or omit it with `json:\"-\"`", v.Type())
	}
	for _, field := range exported {
		if err := s.inValue(field); err != nil {
			return err
		}
	}
	return nil
}

// fieldsOf includes the fields of embedded structs, as encoding/json does.
func (s lossSearch) fieldsOf(v reflect.Value) (exported []reflect.Value, hasHiddenContent bool) {
	for i := range v.NumField() {
		field := v.Type().Field(i)
		tag := field.Tag.Get("json")
		name, _, _ := strings.Cut(tag, ",")
		embedded := reflect.Indirect(v.Field(i))
		isEmbedded := field.Anonymous && embedded.Kind() == reflect.Struct
		switch {
		case tag == "-":
		case isEmbedded && name == "":
			if !s.revisits(v.Field(i)) {
				promoted, hasContent := s.fieldsOf(embedded)
				exported = append(exported, promoted...)
				hasHiddenContent = hasHiddenContent || hasContent
			}
		case field.IsExported() || isEmbedded:
			exported = append(exported, v.Field(i))
		case !v.Field(i).IsZero():
			hasHiddenContent = true
		}
	}
	return exported, hasHiddenContent
}

// encodesItself follows encoding/json, which finds the methods of a pointer only if the value is addressable.
func encodesItself(v reflect.Value) bool {
	t := v.Type()
	if v.CanAddr() && t.Kind() != reflect.Pointer && t.Kind() != reflect.Interface {
		t = reflect.PointerTo(t)
	}
	return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}
