package roundtrip

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
)

// This file finds the unexported fields in which a value has data.

// ErrValue is exported and documented by package sqlstate.
var ErrValue = errors.New("invalid value")

// DroppedError means that a write would drop the data of an unexported field. It wraps [ErrValue].
type DroppedError struct{ Field Field }

func (e *DroppedError) Error() string {
	return fmt.Sprintf(`%v: JSON would drop the unexported field %s of the type %v; export it, or tag it with json:"-" if it is a cache`,
		ErrValue, e.Field.in.Field(e.Field.index).Name, e.Field.in)
}

func (e *DroppedError) Unwrap() error { return ErrValue }

// Field is a field of a struct type.
type Field struct {
	in    reflect.Type
	index int
}

// Fields is a set of fields.
type Fields []Field

// Without removes the fields that other has too, and returns the rest.
func (f Fields) Without(other Fields) Fields {
	return slices.DeleteFunc(f, func(field Field) bool { return slices.Contains(other, field) })
}

// UnexportedData returns the unexported fields that have data anywhere in v. It skips locks, fields with the tag
// json:"-", and types that encode themselves. The result is empty for a value that is too deep to encode.
func UnexportedData[T any](v T) Fields {
	if IsPlainData[T]() {
		return nil
	}
	var found Fields
	if !found.collect(reflect.ValueOf(new(v)).Elem(), 0) {
		return nil
	}
	return found
}

// stepsMax ends the walk of a value with a cycle. One level of JSON can take a step each for an interface, a pointer
// and a struct.
const stepsMax = 4 * LevelsMax

// collect adds the fields in v, and returns false if v is too deep.
func (f *Fields) collect(v reflect.Value, steps int) bool {
	if steps > stepsMax {
		return false
	}
	if !v.IsValid() || isScalar(v.Type()) {
		return true
	}
	if p := plainnessOf(v.Type()); p.isPlainExceptZones || p.isOpaque {
		return true
	}
	switch v.Kind() {
	case reflect.Interface, reflect.Pointer:
		return f.collect(v.Elem(), steps+1)
	case reflect.Struct:
		return f.collectFields(v, steps)
	case reflect.Array, reflect.Slice, reflect.Map:
		for _, element := range v.Seq2() {
			if !f.collect(element, steps+1) {
				return false
			}
		}
	}
	return true
}

func (f *Fields) collectFields(v reflect.Value, steps int) bool {
	t := v.Type()
	for i := range t.NumField() {
		switch field := t.Field(i); {
		case isStored(field):
			if !f.collect(v.Field(i), steps+1) {
				return false
			}
		case field.Tag.Get("json") == "-" || isLock(indirect(field.Type)) || isEmpty(v.Field(i)):
		case !slices.Contains(*f, Field{t, i}):
			*f = append(*f, Field{t, i})
		}
	}
	return true
}
