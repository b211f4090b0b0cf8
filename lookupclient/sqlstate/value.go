package sqlstate

import (
	"database/sql"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
)

// ValueBytesMax is the size of the largest value, as JSON.
const ValueBytesMax = 1 << 20

// ErrValue means that a value exceeds [ValueBytesMax], or cannot be encoded or decoded. The stored
// value is unchanged. If it is the cause, its identity does not activate until you have repaired it.
var ErrValue = errors.New("invalid value")

// encode returns the column for v, if the next owner could decode it.
func encode[T any](v T) (sql.NullString, error) {
	if reflect.ValueOf(&v).Elem().IsZero() {
		return sql.NullString{}, nil
	}
	b, err := json.Marshal(&v) // a pointer, or methods with pointer receivers would be ignored
	if err != nil {
		return sql.NullString{}, fmt.Errorf("%w: %w", ErrValue, err)
	}
	text := sql.NullString{String: string(b), Valid: true}
	_, err = decode[T](text)
	return text, err
}

func decode[T any](text sql.NullString) (T, error) {
	var v, zero T
	if !text.Valid {
		return zero, nil
	}
	if n := len(text.String); n > ValueBytesMax {
		return zero, fmt.Errorf("%w: it has %d bytes of JSON, at most %d are allowed", ErrValue, n, ValueBytesMax)
	}
	if err := json.Unmarshal([]byte(text.String), &v); err != nil {
		return zero, fmt.Errorf("%w: %w", ErrValue, err)
	}
	return v, nil
}

// checkType rejects a struct that would seem to work, and lose everything when its identity moves.
func checkType[T any]() error {
	t := reflect.TypeFor[T]()
	if err := checkEmbedding(t, map[reflect.Type]bool{}); err != nil {
		return err
	}
	if k := t.Kind(); k == reflect.Pointer || k == reflect.Slice || k == reflect.Map {
		t = t.Elem()
	}
	hasFields := t.Kind() == reflect.Struct && t.NumField() > 0
	if hasFields && !hasMarshaler(t) && !slices.ContainsFunc(reflect.VisibleFields(t), reflect.StructField.IsExported) {
		return fmt.Errorf("%w: type %v has no exported field, so JSON would store nothing", ErrValue, t)
	}
	return nil
}

func hasMarshaler(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Marshaler]()) || p.Implements(reflect.TypeFor[encoding.TextMarshaler]())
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
	stored := slices.DeleteFunc(slices.Collect(t.Fields()), func(f reflect.StructField) bool {
		return (!f.IsExported() && !f.Anonymous) || f.Tag.Get("json") == "-"
	})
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
