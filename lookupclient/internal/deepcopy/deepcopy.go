// Package deepcopy copies a value with all that it refers to, including unexported fields, which a
// round trip through an encoding would lose. State.Update changes such a copy, so that a failed change
// leaves no trace. No other goroutine may modify the value while it is copied.
package deepcopy

import (
	"reflect"
	"time"

	"google.golang.org/protobuf/proto"
)

// Of returns a copy of v. Pointers and maps that occur twice in v do so in the copy, so v may have
// cycles. The copy shares functions, channels and values that are compared by address: errors, time
// zones, reflect.Type and unique.Handle.
func Of[T any](v T) T {
	copier{}.detach(reflect.ValueOf(&v).Elem())
	return v
}

// WithSize is like Of, and also estimates the memory of the copy. Strings are shared, and do not count.
func WithSize[T any](v T) (_ T, bytes int) {
	copies := copier{}
	copies.detach(reflect.ValueOf(&v).Elem())
	bytes = int(reflect.TypeFor[T]().Size())
	for _, copied := range copies {
		bytes += sizeOf(copied)
	}
	return v, bytes
}

// sizeOf returns the size of what a pointer, map or slice refers to directly.
func sizeOf(v reflect.Value) int {
	element := int(v.Type().Elem().Size())
	switch {
	case v.Kind() == reflect.Map:
		return v.Len() * (int(v.Type().Key().Size()) + element)
	case v.Kind() == reflect.Slice:
		return v.Len() * element
	case isMessage(v):
		return element + proto.Size(v.Interface().(proto.Message))
	}
	return element
}

// reference identifies a pointer, map or slice.
type reference struct {
	typ     reflect.Type
	address uintptr
	length  int
}

// copier has the copy of each reference that it has met.
type copier map[reference]reflect.Value

// detach replaces the references in v, which must be settable, with copies.
func (c copier) detach(v reflect.Value) {
	if isShared(v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			field := v.Field(i)
			c.detach(reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()) // settable even if unexported
		}
	case reflect.Array:
		c.detachElements(v)
	case reflect.Interface:
		if !v.IsNil() {
			v.Set(c.copyOf(v.Elem()))
		}
	case reflect.Pointer, reflect.Map, reflect.Slice:
		if !v.IsNil() {
			v.Set(c.follow(v))
		}
	}
}

func (c copier) detachElements(v reflect.Value) {
	if v.Len() == 0 || isFlat(v.Type().Elem()) {
		return
	}
	for i := range v.Len() {
		c.detach(v.Index(i))
	}
}

func (c copier) copyOf(v reflect.Value) reflect.Value {
	if isShared(v.Type()) {
		return v
	}
	copied := reflect.New(v.Type()).Elem()
	copied.Set(v)
	c.detach(copied)
	return copied
}

// follow returns the copy of a pointer, map or slice.
func (c copier) follow(v reflect.Value) reflect.Value {
	ref := reference{typ: v.Type(), address: v.Pointer()}
	if v.Kind() == reflect.Slice {
		ref.length = v.Len()
	}
	if copied, ok := c[ref]; ok {
		return copied
	}
	switch {
	case v.Kind() == reflect.Map:
		copied := reflect.MakeMapWithSize(v.Type(), v.Len())
		c[ref] = copied
		for key, value := range v.Seq2() {
			copied.SetMapIndex(c.copyOf(key), c.copyOf(value))
		}
	case v.Kind() == reflect.Slice:
		c[ref] = reflect.MakeSlice(v.Type(), v.Len(), v.Len())
		reflect.Copy(c[ref], v)
		c.detachElements(c[ref])
	case isMessage(v):
		c[ref] = reflect.ValueOf(proto.Clone(v.Interface().(proto.Message)))
	default:
		c[ref] = reflect.New(v.Type().Elem())
		c[ref].Elem().Set(v.Elem())
		c.detach(c[ref].Elem())
	}
	return c[ref]
}

// isMessage reports whether v is a protobuf message, and not a struct that embeds one.
func isMessage(v reflect.Value) bool {
	m, ok := v.Interface().(proto.Message)
	return ok && reflect.TypeOf(m.ProtoReflect().Interface()) == v.Type()
}

// isFlat is like isShared, and also true for a struct of such types. It is slower, but spares a visit
// to each element of a slice.
func isFlat(t reflect.Type) bool {
	if shared := isShared(t); shared || t.Kind() != reflect.Struct {
		return shared
	}
	for f := range t.Fields() {
		if !isFlat(f.Type) {
			return false
		}
	}
	return true
}

// isShared reports whether assigning a value of type t is copy enough.
func isShared(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Array, reflect.Map, reflect.Slice:
		return false
	case reflect.Struct:
		return t.PkgPath() == "unique" || t.PkgPath() == "google.golang.org/protobuf/internal/impl"
	case reflect.Pointer:
		return t == reflect.TypeFor[*time.Location]() || t.Elem().PkgPath() == "reflect"
	case reflect.Interface:
		return t == reflect.TypeFor[error]()
	}
	return true
}
