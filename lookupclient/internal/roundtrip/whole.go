package roundtrip

import (
	"fmt"
	"reflect"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"
)

// This file rejects arguments that have data in a field which JSON skips, unless its tag asks for that.

// checkWhole returns an error if JSON would lose a field of a struct.
func checkWhole(v reflect.Value, encodesItself bool) error {
	t := v.Type()
	gaps := gapsOf(t)
	if encodesItself {
		return gaps.ofEmbedding
	}
	for _, index := range gaps.skipped {
		if field, err := v.FieldByIndexErr(index); err == nil && !isEmpty(field) { // an embedded pointer may be nil
			const format = `JSON would drop the field %s of the type %v; export it under a name of its own, or tag it with json:"-"`
			return fmt.Errorf(format, t.FieldByIndex(index).Name, t)
		}
	}
	return nil
}

// gaps describes what JSON loses of a struct type.
type gaps struct {
	skipped     [][]int // the indexes of the fields that are unexported, or whose name another field takes
	ofEmbedding error   // the result of checkEmbedding
}

var gapsOfType sync.Map

func gapsOf(t reflect.Type) gaps {
	g, isKnown := gapsOfType.Load(t)
	if !isKnown {
		g = gaps{skipped: skippedFields(t), ofEmbedding: checkEmbedding(t, map[reflect.Type]bool{})}
		gapsOfType.Store(t, g)
	}
	return g.(gaps)
}

func skippedFields(t reflect.Type) (skipped [][]int) {
	if reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]()) {
		return nil // its unexported fields are caches
	}
	fields := flatFields(t, nil, nil)
	for i, f := range fields {
		isHidden := slices.ContainsFunc(fields[:i], f.yieldsTo) || slices.ContainsFunc(fields[i+1:], f.yieldsTo)
		if isHidden || !f.isExported {
			skipped = append(skipped, f.index)
		}
	}
	return skipped
}

// flatField is a field of a struct, or of a struct that it embeds.
type flatField struct {
	name                 string // in JSON
	index                []int
	isExported, isTagged bool
}

// yieldsTo reports whether JSON skips f because of another field. Of the fields with one name, JSON takes the
// outermost, and of those the one with a tag. If that leaves several, it takes none.
func (f flatField) yieldsTo(other flatField) bool {
	if other.name != f.name || !other.isExported {
		return false
	}
	if len(other.index) != len(f.index) {
		return len(other.index) < len(f.index)
	}
	return other.isTagged || !f.isTagged
}

// flatFields returns the fields of t that may hold data. t is embedded at index, within the outer structs.
func flatFields(t reflect.Type, index []int, outer []reflect.Type) (fields []flatField) {
	if slices.Contains(outer, t) {
		return nil
	}
	for f := range t.Fields() {
		path := slices.Concat(index, f.Index)
		switch name, isPromoted := nameOf(f); {
		case f.Tag.Get("json") == "-" || isLock(indirect(f.Type)):
		case isPromoted:
			fields = append(fields, flatFields(indirect(f.Type), path, append(outer, t))...)
		default:
			fields = append(fields, flatField{name, path, isStored(f), taggedName(f) != ""})
		}
	}
	return fields
}

// lacksAddress reports whether JSON would encode a t differently if it got a pointer. It calls a method with a
// pointer receiver, as that of big.Int, only for a value that has an address.
func lacksAddress(t reflect.Type) bool {
	return t.Kind() != reflect.Pointer && plainnessOf(t).needsAddress
}

func hasPointerMarshaler(t reflect.Type) bool {
	switch {
	case hasMarshaler(t):
		return !Marshals(t)
	case t.Kind() == reflect.Array:
		return hasPointerMarshaler(t.Elem())
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			if isStored(f) && hasPointerMarshaler(f.Type) {
				return true
			}
		}
	}
	return false
}
