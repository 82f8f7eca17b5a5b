package atoll

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Version is one value of a key.
type Version struct {
	Value       []byte
	ContentType string
	// Type is "counter", "set", "register" or "map" for a CRDT, whose Value is JSON, and otherwise empty.
	Type string
	// Meta has its names in lower case.
	Meta         map[string]string
	ETag         string
	LastModified time.Time
	// ExpiresAt is zero if the version never expires.
	ExpiresAt time.Time
}

// Decode unmarshals the value as JSON.
func (v Version) Decode(into any) error { return json.Unmarshal(v.Value, into) }

// Object is the state of a key.
type Object struct {
	// Siblings has no version, one, or several that were written concurrently.
	Siblings []Version
	// Context identifies these versions, for [WithCausalContext].
	Context string
	// ETag is for [IfMatch]. In batches, listings and feeds, it is set only for a single version.
	ETag string
	// Deleted is true if the key had a value, and the cluster still knows of its deletion.
	Deleted bool
}

// Exists reports whether the key has any value.
func (o Object) Exists() bool { return len(o.Siblings) > 0 }

// Version returns the only version, or fails with [ErrNotFound] or [ErrSiblings].
func (o Object) Version() (Version, error) {
	switch len(o.Siblings) {
	case 0:
		return Version{}, newError(ErrNotFound, "the key has no value")
	case 1:
		return o.Siblings[0], nil
	}
	return Version{}, newError(ErrSiblings, "the key has %d concurrent values: merge them, for example with Update", len(o.Siblings))
}

// Bytes returns the value of [Object.Version].
func (o Object) Bytes() ([]byte, error) {
	version, err := o.Version()
	return version.Value, err
}

// Text returns the value of [Object.Version] as a string.
func (o Object) Text() (string, error) {
	value, err := o.Bytes()
	return string(value), err
}

// Decode unmarshals the value of [Object.Version] as JSON.
func (o Object) Decode(into any) error {
	version, err := o.Version()
	if err != nil {
		return err
	}
	return version.Decode(into)
}

// ExpiresAt returns when the last version expires, or zero if one never does.
func (o Object) ExpiresAt() (last time.Time) {
	for _, version := range o.Siblings {
		if version.ExpiresAt.IsZero() {
			return time.Time{}
		}
		if version.ExpiresAt.After(last) {
			last = version.ExpiresAt
		}
	}
	return last
}

// Entry is a key with its state, from a listing or a feed.
type Entry struct {
	Key string
	Object
	// Expired is true in a feed if the key has no value because of its TTL.
	Expired bool
}

// WriteResult describes an acknowledged put or delete.
type WriteResult struct {
	// Context covers this write and the causal context that was sent with it.
	Context string
	// ETag is for [IfMatch]. It is empty if the write left siblings, and in a batch.
	ETag string
	// SiblingCount is the number of versions that the key has now, as far as the coordinator knows.
	SiblingCount int
}

func parseWrite(reply response) (WriteResult, error) {
	result := WriteResult{
		Context: reply.header.Get(headerContext),
		ETag:    strings.Trim(strings.TrimPrefix(reply.header.Get("Etag"), "W/"), `"`),
	}
	result.SiblingCount, _ = strconv.Atoi(reply.header.Get("X-Atoll-Siblings"))
	// A proxy's login page must not pass for a value or an acknowledgement.
	if result.Context == "" && reply.status != http.StatusNoContent && reply.status <= http.StatusMultipleChoices {
		return result, ErrBadAnswer
	}
	return result, nil
}

// absentMark precedes the token in the Context of a read that found nothing.
const absentMark = "~"

// marked returns the object with the Context that callers get.
func (o Object) marked() Object {
	if !o.Exists() && o.Context != "" {
		o.Context = absentMark + o.Context
	}
	return o
}

func parseRead(reply response) (Object, error) {
	if reply.status > http.StatusOK && reply.status < http.StatusMultipleChoices {
		return Object{}, ErrBadAnswer
	}
	return parseObject(reply)
}

func parseObject(reply response) (Object, error) {
	head, err := parseWrite(reply)
	if err != nil {
		return Object{}, err
	}
	header := reply.header
	object := Object{Context: head.Context, ETag: head.ETag, Deleted: header.Get("X-Atoll-Deleted") == "true"}
	switch reply.status {
	case http.StatusMultipleChoices:
		document := entryJSON{Status: reply.status}
		if err = json.Unmarshal(reply.body, &document); err == nil {
			object.Siblings, err = document.versions()
		}
	case http.StatusOK:
		version := Version{Value: reply.body, ContentType: header.Get("Content-Type"), Type: header.Get("X-Atoll-Type"), Meta: metaOf(header), ETag: head.ETag}
		version.LastModified, _ = http.ParseTime(header.Get("Last-Modified"))
		if text := header.Get(headerExpiresAt); text != "" {
			version.ExpiresAt, err = time.Parse(time.RFC3339, text)
		}
		object.Siblings = []Version{version}
	}
	return object.marked(), err
}

func metaOf(header http.Header) (meta map[string]string) {
	for name, values := range header {
		if name, ok := strings.CutPrefix(name, headerMetaPrefix); ok {
			if meta == nil {
				meta = map[string]string{}
			}
			meta[strings.ToLower(name)] = values[0]
		}
	}
	return meta
}

type versionJSON struct {
	Text         *string           `json:"value"`
	Bytes        []byte            `json:"value_base64"`
	ContentType  string            `json:"content_type"`
	Type         string            `json:"type"`
	Meta         map[string]string `json:"meta"`
	ETag         string            `json:"etag"`
	LastModified time.Time         `json:"last_modified"`
	ExpiresAt    time.Time         `json:"expires_at"`
}

// entryJSON is a result in a batch, listing or feed, or the document of a key with siblings.
type entryJSON struct {
	versionJSON
	problem
	Key          string        `json:"key"`
	Status       int           `json:"status"`
	Context      string        `json:"context"`
	Siblings     []versionJSON `json:"siblings"`
	SiblingCount int           `json:"sibling_count"`
	Deleted      bool          `json:"deleted"`
	Expired      bool          `json:"expired"`
}

func (e entryJSON) versions() ([]Version, error) {
	switch {
	case e.Status == http.StatusNotFound:
		return nil, nil
	case e.Status == http.StatusOK:
		e.Siblings = []versionJSON{e.versionJSON}
	case e.Status != http.StatusMultipleChoices || len(e.Siblings) == 0:
		return nil, ErrBadAnswer
	}
	return convertAll(e.Siblings, func(v versionJSON) (Version, error) {
		if v.Text != nil {
			v.Bytes = []byte(*v.Text)
		} else if v.Bytes == nil {
			return Version{}, ErrBadAnswer
		}
		return Version{v.Bytes, v.ContentType, v.Type, v.Meta, v.ETag, v.LastModified, v.ExpiresAt}, nil
	})
}

func (e entryJSON) object() (Object, error) {
	siblings, err := e.versions()
	return Object{Siblings: siblings, Context: e.Context, ETag: e.ETag, Deleted: e.Deleted}.marked(), err
}

func (e entryJSON) entry() (Entry, error) {
	key, err := url.PathUnescape(e.Key)
	if err != nil {
		return Entry{}, err
	}
	object, err := e.object()
	object.Deleted = !object.Exists()
	return Entry{Key: key, Object: object, Expired: e.Expired}, err
}

// convertAll converts a JSON array, which must be present.
func convertAll[S, T any](items []S, convert func(S) (T, error)) (converted []T, err error) {
	if items == nil {
		return nil, ErrBadAnswer
	}
	converted = make([]T, len(items))
	for i, item := range items {
		if converted[i], err = convert(item); err != nil {
			return nil, err
		}
	}
	return converted, nil
}
