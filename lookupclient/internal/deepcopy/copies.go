package deepcopy

import (
	"maps"
	"reflect"
)

// copies records the copy of each pointer, map and slice that a deep copy has visited, so that shared
// references stay shared and cycles end. A copy must have the same type and length as its original. The zero
// value is empty.
type copies struct {
	// first has the copy of the first reference to each address. Nearly every address has only one reference,
	// and an address alone is the fastest map key.
	first map[uintptr]reflect.Value
	room  int // the size for which first was made
	// others has the references that share an address with one in first, but differ in type or length.
	// Examples are a pointer to the first field of a struct, and a shorter slice of the same array.
	others map[reference]reflect.Value
}

// reference identifies a pointer, map or slice.
type reference struct {
	typ     reflect.Type
	address uintptr
	length  int
}

func referenceTo(v reflect.Value) reference {
	return reference{typ: v.Type(), address: v.Pointer(), length: sliceLength(v)}
}

func sliceLength(v reflect.Value) int {
	if v.Kind() != reflect.Slice {
		return 0
	}
	return v.Len()
}

func (c *copies) find(original reflect.Value) (copied reflect.Value, ok bool) {
	copied, ok = c.first[original.Pointer()]
	isOther := ok && (copied.Type() != original.Type() || sliceLength(copied) != sliceLength(original))
	if isOther {
		copied, ok = c.others[referenceTo(original)]
	}
	return copied, ok
}

func (c *copies) add(original, copied reflect.Value) {
	if c.first == nil {
		c.first = map[uintptr]reflect.Value{}
	}
	if _, isTaken := c.first[original.Pointer()]; !isTaken {
		c.first[original.Pointer()] = copied
		return
	}
	if c.others == nil {
		c.others = map[reference]reflect.Value{}
	}
	c.others[referenceTo(original)] = copied
}

// expect prepares for n more references. It replaces first with a larger map only if the map would otherwise
// have to grow several times.
func (c *copies) expect(n int) {
	const fewMax = 8 // a new map holds these without growing
	if n <= max(fewMax, 4*len(c.first), c.room) {
		return
	}
	c.room = len(c.first) + n
	larger := make(map[uintptr]reflect.Value, c.room)
	maps.Copy(larger, c.first)
	c.first = larger
}

func (c *copies) all(yield func(reflect.Value) bool) {
	for _, copied := range c.first {
		if !yield(copied) {
			return
		}
	}
	for _, copied := range c.others {
		if !yield(copied) {
			return
		}
	}
}
