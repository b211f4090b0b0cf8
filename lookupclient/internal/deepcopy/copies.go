package deepcopy

import (
	"maps"
	"reflect"
)

// copies maps pointers, maps and slices to their copies, which must have the same type and length.
// The zero value is empty.
type copies struct {
	// first has the first reference to each address. That is nearly all, and an address is the quickest key.
	first map[uintptr]reflect.Value
	room  int // the size for which first was made
	// others has the rest, such as a pointer to the first field of a struct, or the start of a slice.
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

// expect makes room for n more references, if that spares the map several steps of growth.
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
