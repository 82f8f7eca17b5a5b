package atoll

import (
	"errors"
	"math/big"
	"strings"
	"sync"
	"testing"
	"time"
)

type unexported struct{ text string }

type exported struct{ Name string }

type withPrivateState struct {
	exported
	unexported
	Lock    *sync.Mutex
	Skipped unexported `json:"-"`
	cache   unexported
}

type linked struct {
	*linked
	Empty struct{}
}

func testLosses(t *testing.T, _ *cluster, b *Bucket) {
	ctx := t.Context()
	hidden := unexported{"secret"}
	var concurrentMap sync.Map
	concurrentMap.Store("k", 1)
	for _, value := range []any{
		hidden, &hidden, []unexported{{}, hidden}, map[string]any{"a": [1]*unexported{&hidden}}, struct{ unexported }{hidden},
		struct{ Err error }{errors.New("secret")}, *big.NewInt(7), &concurrentMap,
	} {
		for _, err := range []error{
			errOf(b.Put(ctx, "lost", value)),
			errOf(b.Update(ctx, "lost", func([]Version) (any, error) { return value, nil })),
			b.Change(ctx, "lost", Fields{"a": Assign(value)}),
			errOf(b.client.Batch(ctx, []Op{OpPut(b.Name(), "lost", value)})),
			errOf(b.client.Batch(ctx, []Op{OpChange(b.Name(), "lost", Assign(value))})),
		} {
			equal(t, strings.Contains(fails(t, err, ErrInvalidArgument, NotApplied).Error(), "secret"), false)
		}
	}
	equal(t, get(t, b, "lost").Exists(), false)

	private := withPrivateState{exported{"a"}, hidden, new(sync.Mutex), hidden, hidden}
	private.Lock.Lock()
	cycle := &linked{}
	cycle.linked = cycle
	for want, value := range map[string]any{
		`{}`:                          unexported{},
		`{"a":{}}`:                    map[string]struct{}{"a": {}},
		`{"Name":"a","Lock":{}}`:      private,
		`{"Empty":{}}`:                cycle,
		`[{},7,[8],null,"/w=="]`:      []any{struct{}{}, big.NewInt(7), []big.Int{*big.NewInt(8)}, nil, []byte{255}},
		`["1970-01-01T00:00:01Z",{}]`: []any{time.Unix(1, 0).UTC(), map[int]int{}},
		"[\"{}\ufffd\"]":              []string{"{}\xff"},
	} {
		must(b.Put(ctx, want, value))(t)
		equal(t, text(t, b, want), want)
	}
}
