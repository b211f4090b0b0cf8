package churn

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"unsafe"
)

// census counts what some roots can reach: the elements of maps, slices and channels by the field that holds
// them, and pointers by their type. It cannot see what only a closure or a stack holds.
//
// It follows the values of libraries too, but counts only berth's own, because libraries have many pools
// and caches. What berth leaks in a library shows in the berth values and goroutines that it holds.
type census struct {
	counts map[string]int
	skips  func(name string) bool // a type or a field that is neither counted nor followed
	seen   map[reference]bool
	flat   map[reflect.Type]bool
}

// library stands for the name of a library's type.
const library = "(library)"

// countedLibraryTypes are the types of libraries that grow by what berth puts into them.
var countedLibraryTypes = []string{"context.cancelCtx", "raft.NetworkTransport"}

type reference struct {
	pointer unsafe.Pointer
	typ     reflect.Type
	length  int
}

// count takes a census. It takes no locks, so all other goroutines must be blocked.
func count(skips func(string) bool, roots ...any) map[string]int {
	c := &census{counts: map[string]int{}, skips: skips, seen: map[reference]bool{}, flat: map[reflect.Type]bool{}}
	for _, root := range roots {
		c.walk(reflect.ValueOf(root), "root")
	}
	return c.counts
}

// walk counts v, which is held by the given field.
func (c *census) walk(v reflect.Value, field string) {
	if !v.IsValid() || c.isFlat(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if c.isNew(v, 0) && !c.skips(v.Type().Elem().String()) {
			if isOwn(v.Type().Elem()) {
				c.counts[v.Type().String()]++
			}
			c.walk(v.Elem(), field)
		}
	case reflect.Interface:
		c.walk(v.Elem(), field)
	case reflect.Chan:
		c.add(field, v)
	case reflect.Struct:
		c.walkStruct(v, field)
	case reflect.Map:
		if c.isNew(v, 0) {
			c.add(field, v)
			for key, value := range v.Seq2() {
				c.walk(key, field+"[key]")
				c.walk(value, field+"[]")
			}
		}
	case reflect.Slice:
		if c.isNew(v, v.Len()) {
			c.add(field, v)
			c.walkElements(v, field)
		}
	case reflect.Array:
		c.walkElements(v, field)
	}
}

func (c *census) walkStruct(v reflect.Value, field string) {
	t := v.Type()
	if t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer[") {
		// Its last field is an unsafe.Pointer, and its first one has the type [0]*T.
		c.walk(reflect.NewAt(t.Field(0).Type.Elem().Elem(), v.Field(t.NumField()-1).UnsafePointer()), field)
		return
	}
	switch {
	case isOwn(t), slices.Contains(countedLibraryTypes, t.String()):
		field = t.String()
	case t.Name() != "":
		field = library
	}
	for i := range t.NumField() {
		if c.isFlat(v.Field(i).Type()) {
			continue
		}
		if name := field + "." + t.Field(i).Name; !c.skips(name) {
			c.walk(v.Field(i), name)
		}
	}
}

// add counts the elements of v. Bytes are text or buffers, and no table.
func (c *census) add(field string, v reflect.Value) {
	if !strings.HasPrefix(field, library) && v.Type().Elem().Kind() != reflect.Uint8 {
		c.counts[field] += v.Len()
	}
}

func isOwn(t reflect.Type) bool {
	return strings.HasPrefix(t.PkgPath(), "github.com/berth/berth/")
}

func (c *census) walkElements(v reflect.Value, field string) {
	if c.isFlat(v.Type().Elem()) {
		return
	}
	for i := range v.Len() {
		c.walk(v.Index(i), field+"[]")
	}
}

// isNew reports whether v is neither nil nor counted yet.
func (c *census) isNew(v reflect.Value, length int) bool {
	r := reference{v.UnsafePointer(), v.Type(), length}
	if r.pointer == nil || c.seen[r] {
		return false
	}
	c.seen[r] = true
	return true
}

// isFlat reports whether a value of type t has nothing to count.
func (c *census) isFlat(t reflect.Type) bool {
	flat, known := c.flat[t]
	if known {
		return flat
	}
	flat = true
	switch kind := t.Kind(); {
	case isShared(t.PkgPath()), c.skips(t.String()):
	case kind == reflect.Struct:
		for i := range t.NumField() {
			flat = flat && c.isFlat(t.Field(i).Type)
		}
	case kind == reflect.Array:
		flat = c.isFlat(t.Elem())
	case kind == reflect.Pointer, kind == reflect.Map, kind == reflect.Slice, kind == reflect.Interface, kind == reflect.Chan:
		flat = false
	}
	c.flat[t] = flat
	return flat
}

// isShared reports whether a package's values belong to the test, to the runtime, or to all simulated
// processes together. bbolt points into a mapped file.
func isShared(path string) bool {
	switch path {
	case "testing", "time", "reflect", "internal/abi":
		return true
	}
	for _, part := range []string{"raftnodetest", "protobuf/", "channelz", "bbolt"} {
		if strings.Contains(path, part) {
			return true
		}
	}
	return false
}

func TestCensus(t *testing.T) {
	type table struct {
		byName  map[string][]int
		next    atomic.Pointer[table]
		skipped []int
	}
	first, second := &table{skipped: []int{1}}, &table{byName: map[string][]int{"a": {1, 2}, "b": {3}}}
	first.next.Store(second)
	second.next.Store(first)
	got := count(func(name string) bool { return name == "churn.table.skipped" }, first)
	want := map[string]int{"*churn.table": 2, "churn.table.byName": 2, "churn.table.byName[]": 3}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
