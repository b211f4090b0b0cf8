package sqlstate

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/berth/berth/lookupclient/internal/roundtrip"
)

// This file rejects types and values of which JSON would store less than they seem to hold.

// checkType rejects a struct that would seem to work, and lose everything when its identity moves.
func checkType[T any]() error {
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
	return fmt.Errorf("%w: type %v has no exported field, so JSON would store nothing", ErrValue, t)
}

// hasMarshaler reports whether an addressable value of type t encodes itself.
func hasMarshaler(t reflect.Type) bool { return roundtrip.Marshals(reflect.PointerTo(t)) }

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
			return fmt.Errorf("%w: JSON would store only the embedded %v of type %v; give that field a name", ErrValue, f.Type, t)
		}
	}
	return err
}

func zeroJSON(t reflect.Type) string {
	b, _ := json.Marshal(reflect.New(t).Interface())
	return string(b)
}

// checkNested rejects a value that has data in a nested struct without exported fields. It checks
// values, because an interface can hold such a struct too, and because a type is harmless for as long
// as that struct stays zero. JSON must have encoded v, which proves that it has no cycle.
func checkNested(v reflect.Value) error {
	if !v.IsValid() || isScalar(v.Type()) {
		return nil
	}
	if roundtrip.Marshals(v.Type()) || (v.CanAddr() && hasMarshaler(v.Type())) {
		return nil
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return checkNested(v.Elem())
	case reflect.Slice, reflect.Array, reflect.Map:
		if isScalar(v.Type().Elem()) {
			return nil
		}
		for _, element := range v.Seq2() {
			if err := checkNested(element); err != nil {
				return err
			}
		}
	case reflect.Struct:
		if hasNoExportedField(v.Type()) && !v.IsZero() && !holdsNoData(v.Type()) {
			return fmt.Errorf(`%w; export its fields, or tag the field that holds it with json:"-"`, noExportedFieldError(v.Type()))
		}
		return checkFields(v)
	}
	return nil
}

// checkFields calls checkNested for the fields that JSON stores, including promoted ones.
func checkFields(v reflect.Value) error {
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
		if err := checkNested(field); err != nil {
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
	locks := []reflect.Type{reflect.TypeFor[sync.Mutex](), reflect.TypeFor[sync.RWMutex](), reflect.TypeFor[sync.Once]()}
	return slices.Contains(locks, t) || reflect.PointerTo(t).Implements(reflect.TypeFor[proto.Message]())
}
