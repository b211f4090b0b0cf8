package deepcopy

import (
	"io"
	"math/big"
	"net/netip"
	"reflect"
	"strconv"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
)

type value struct {
	holds   map[string][]int
	array   [1]*int
	any     any
	number  big.Int
	self    *value
	missing map[int]int
}

func newValue() *value {
	v := &value{holds: map[string][]int{"a": {1}, "empty": {}}, array: [1]*int{new(2)}, any: []any{3, nil}}
	v.number.SetInt64(4)
	v.self = v
	return v
}

func TestOf_SharesNoData(t *testing.T) {
	original := newValue()
	c := Of(original)
	if !reflect.DeepEqual(c, original) || c.self != c || c.missing != nil {
		t.Fatalf("got %+v, want %+v", c, original)
	}
	c.holds["a"][0]++
	delete(c.holds, "empty")
	*c.array[0]++
	c.any.([]any)[0] = 0
	c.number.SetInt64(5)
	if !reflect.DeepEqual(original, newValue()) {
		t.Errorf("the original has changed to %+v", original)
	}
}

func TestOf_KeepsEquality(t *testing.T) {
	for _, v := range []any{nil, time.Now(), netip.MustParseAddr("127.0.0.1"), struct{ err error }{io.EOF}, reflect.TypeFor[int]()} {
		if got := Of(v); got != v {
			t.Errorf("got %#v, want %#v", got, v)
		}
	}
}

func TestOf_EmbeddedMessage(t *testing.T) {
	original := &struct{ *durationpb.Duration }{durationpb.New(time.Second)}
	c := Of(original)
	c.Seconds++
	if original.Seconds != 1 || c.Seconds != 2 {
		t.Errorf("got %v and the copy %v, want 1s and 2s", original, c)
	}
}

func TestOf_ReferencesToOneAddress(t *testing.T) {
	type named *int
	type references struct {
		Named   [2]named
		Pointer [2]*int
		Short   [2][]int
		Long    [2][]int
		Many    []*int
	}
	numbers := []int{1, 2}
	p := &numbers[0]
	original := references{[2]named{p, p}, [2]*int{p, p}, [2][]int{numbers[:1], numbers[:1]}, [2][]int{numbers, numbers}, nil}
	for range 100 { // enough to replace the map of copies
		original.Many = append(original.Many, p)
	}
	c := Of(original)
	if !reflect.DeepEqual(c, original) {
		t.Fatalf("got %+v, want %+v", c, original)
	}
	pairs := [][2]*int{{c.Named[0], c.Named[1]}, c.Pointer, {&c.Short[0][0], &c.Short[1][0]}, {&c.Long[0][0], &c.Long[1][0]}, {c.Pointer[0], c.Many[99]}}
	for i, pair := range pairs {
		if pair[0] != pair[1] || pair[0] == p {
			t.Errorf("pair %d: got %v, want twice the same copy of %p", i, pair, p)
		}
	}
}

// BenchmarkOf copies values of about 2 KB of JSON.
func BenchmarkOf(b *testing.B) {
	type item struct {
		SKU, Name       string
		Quantity, Cents int
		Added           time.Time
	}
	type cart struct {
		Count  int
		Items  []item
		ByName map[string]*item
	}
	byName := map[string]*item{}
	for i := range 20 {
		byName[strconv.Itoa(i)] = &item{}
	}
	for name, v := range map[string]cart{"slice": {Items: make([]item, 20)}, "map-of-pointers": {ByName: byName}} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Of(v)
			}
		})
	}
}
