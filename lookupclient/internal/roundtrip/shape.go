package roundtrip

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"
)

// This file rejects types and values of which JSON would store less than they seem to hold.

// CheckType rejects a struct that would seem to work, and lose everything when its identity moves.
func CheckType[T any]() error {
	t := reflect.TypeFor[T]()
	if err := checkEmbedding(t, map[reflect.Type]bool{}); err != nil {
		return err
	}
	if k := t.Kind(); k == reflect.Pointer || k == reflect.Slice || k == reflect.Map {
		t = t.Elem()
	}
	if hasNoExportedField(t) && !hasMarshaler(t) {
		return noExportedFieldError(t)
	}
	return nil
}

// hasNoExportedField reports whether t is a struct whose fields are all unexported.
func hasNoExportedField(t reflect.Type) bool {
	hasFields := t.Kind() == reflect.Struct && t.NumField() > 0
	return hasFields && !slices.ContainsFunc(reflect.VisibleFields(t), reflect.StructField.IsExported)
}

func noExportedFieldError(t reflect.Type) error {
	return fmt.Errorf("type %v has no exported field, so JSON would store nothing", t)
}

// hasMarshaler reports whether an addressable value of type t encodes itself.
func hasMarshaler(t reflect.Type) bool { return Marshals(reflect.PointerTo(t)) }

// isIgnored reports whether JSON skips a field.
func isIgnored(f reflect.StructField) bool {
	return (!f.IsExported() && !f.Anonymous) || f.Tag.Get("json") == "-"
}

// checkEmbedding rejects a type that contains a struct whose marshaler is that of an embedded field.
// JSON would store only that field.
func checkEmbedding(t reflect.Type, seen map[reflect.Type]bool) (err error) {
	if seen[t] {
		return nil
	}
	seen[t] = true
	if t.Kind() != reflect.Struct {
		isContainer := slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map}, t.Kind())
		if isContainer && !hasMarshaler(t) {
			return checkEmbedding(t.Elem(), seen)
		}
		return nil
	}
	stored := slices.DeleteFunc(slices.Collect(t.Fields()), isIgnored)
	for _, f := range stored {
		if !hasMarshaler(t) {
			err = errors.Join(err, checkEmbedding(f.Type, seen))
		} else if f.Anonymous && len(stored) > 1 && hasMarshaler(f.Type) && zeroJSON(t) == zeroJSON(f.Type) {
			return fmt.Errorf("JSON would store only the embedded %v of type %v; give that field a name", f.Type, t)
		}
	}
	return err
}

func zeroJSON(t reflect.Type) string {
	b, _ := json.Marshal(reflect.New(t).Interface())
	return string(b)
}

// CheckStructs rejects a value that has data in a nested struct without exported fields. text is its JSON. It
// checks values, because an interface can hold such a struct too, and because a type is harmless for as long
// as that struct stays zero.
func CheckStructs(v any, text []byte) error {
	if !bytes.Contains(text, []byte("{}")) { // which is how JSON encodes such a struct
		return nil
	}
	return walkStructs(reflect.ValueOf(v), func(v reflect.Value, encodesItself bool) error {
		if !encodesItself && hasNoExportedField(v.Type()) && !v.IsZero() && !holdsNoData(v.Type()) {
			return fmt.Errorf(`%w; export its fields, or tag the field that holds it with json:"-"`, noExportedFieldError(v.Type()))
		}
		return nil
	})
}

// structCheck gets a struct, and whether JSON has called its marshaler instead of encoding its fields.
type structCheck func(v reflect.Value, encodesItself bool) error

// walkStructs calls check for each struct that JSON encodes as a part of v. JSON must have encoded v, which
// proves that it has no cycle.
func walkStructs(v reflect.Value, check structCheck) error {
	if !v.IsValid() || isScalar(v.Type()) {
		return nil
	}
	if v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
		return walkStructs(v.Elem(), check)
	}
	encodesItself := Marshals(v.Type()) || (v.CanAddr() && hasMarshaler(v.Type()))
	switch v.Kind() {
	case reflect.Slice, reflect.Array, reflect.Map:
		if encodesItself || isScalar(v.Type().Elem()) {
			return nil
		}
		for _, element := range v.Seq2() {
			if err := walkStructs(element, check); err != nil {
				return err
			}
		}
	case reflect.Struct:
		if err := check(v, encodesItself); err != nil || encodesItself {
			return err
		}
		return walkFields(v, check)
	}
	return nil
}

// walkFields calls walkStructs for the fields that JSON stores, including promoted ones.
func walkFields(v reflect.Value, check structCheck) error {
	for _, f := range reflect.VisibleFields(v.Type()) {
		if f.Anonymous && f.Tag.Get("json") == "" && isStruct(f.Type) {
			continue // its fields follow, and its unexported ones count as those of v
		}
		if !f.IsExported() || isPathIgnored(v.Type(), f.Index) {
			continue
		}
		field, err := v.FieldByIndexErr(f.Index)
		if err != nil {
			continue // an embedded pointer is nil
		}
		if err := walkStructs(field, check); err != nil {
			return err
		}
	}
	return nil
}

func isScalar(t reflect.Type) bool {
	return t.Kind() <= reflect.Complex128 || t.Kind() == reflect.String
}

func isStruct(t reflect.Type) bool { return indirect(t).Kind() == reflect.Struct }

// indirect returns what t points to, or else t.
func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// isPathIgnored reports whether JSON skips a field, or a struct that it is promoted from.
func isPathIgnored(t reflect.Type, index []int) bool {
	for n := range index {
		if isIgnored(t.FieldByIndex(index[:n+1])) {
			return true
		}
	}
	return false
}

// holdsNoData reports whether a struct without exported fields is a lock or an empty protobuf message.
func holdsNoData(t reflect.Type) bool {
	return isLock(t) || reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]())
}

func isLock(t reflect.Type) bool {
	return slices.Contains([]reflect.Type{reflect.TypeFor[sync.Mutex](), reflect.TypeFor[sync.RWMutex](), reflect.TypeFor[sync.Once]()}, t)
}
