package sqlstate

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/berth/berth/lookupclient/internal/roundtrip"
)

// ValueBytesMax is the size of the largest value, as JSON.
const ValueBytesMax = 1 << 20

// ErrValue means that a value exceeds [ValueBytesMax] or 256 levels of nesting, cannot be encoded or decoded,
// or would be altered by JSON. That includes data in an unexported field, unless the field is a declared cache:
// see [lookupclient.State.KeepWritten].
//
// It also means that a stored value has a higher [Options.Schema], or data in a field that the type
// lacks. The stored value is unchanged. If it is the cause, its identity does not activate in this process
// until you have repaired it.
var ErrValue = roundtrip.ErrValue

// encode returns the column for v.
//
// The schema number is a prefix that makes the column invalid JSON. So the versions of this package
// that know no schema numbers refuse the value too, whereas they would ignore another column.
func encode[T any](v T, schema int) (sql.NullString, error) {
	if reflect.ValueOf(&v).Elem().IsZero() {
		return sql.NullString{}, nil
	}
	b, err := roundtrip.Encode(&v)
	if err != nil {
		return sql.NullString{}, asValueError(err)
	}
	if schema == 0 {
		return sql.NullString{String: string(b), Valid: true}, nil
	}
	return sql.NullString{String: fmt.Sprintf("v%d:%s", schema, b), Valid: true}, nil
}

// decode returns the value in a column, unless its schema number is above schemaMax.
func decode[T any](column sql.NullString, schemaMax int) (T, error) {
	var v, zero T
	if !column.Valid {
		return zero, nil
	}
	schema, text := splitSchema(column.String)
	if schema > schemaMax {
		return zero, fmt.Errorf("%w: it has schema %d, and this release has %d: run a release with that schema",
			ErrValue, schema, schemaMax)
	}
	if n := len(text); n > ValueBytesMax {
		return zero, fmt.Errorf("%w: it has %d bytes of JSON, at most %d are allowed", ErrValue, n, ValueBytesMax)
	}
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		return zero, fmt.Errorf("%w: %w", ErrValue, err)
	}
	return v, nil
}

// decodeWhole is decode for a stored value. It fails if the next write would erase some of its data.
//
// Keeping unknown fields instead would be wrong: a total that this release does not update would be stale.
func decodeWhole[T any](column sql.NullString, ownSchema int) (T, error) {
	var zero T
	v, err := decode[T](column, ownSchema)
	schema, text := splitSchema(column.String)
	mayDropFields := schema < ownSchema // the application has declared a change
	if err != nil || !column.Valid || mayDropFields {
		return v, err
	}
	if fields := roundtrip.UnknownFields(text, &v); len(fields) > 0 {
		return zero, fmt.Errorf("%w: the type lacks the stored fields %q: run a release that has them, or raise Options.Schema to drop them",
			ErrValue, fields)
	}
	return v, nil
}

// reload decodes the column that encode has made of v. It fails if JSON has rounded an integer.
func reload[T any](v T, column sql.NullString, schema int) (T, error) {
	if len(column.String) <= ValueBytesMax { // otherwise, decode checks the size
		if loaded, ok := roundtrip.Predict(v); ok {
			return loaded, nil
		}
	}
	loaded, err := decode[T](column, schema)
	if err != nil {
		return loaded, err
	}
	_, text := splitSchema(column.String)
	return loaded, checkUnrounded(text, loaded)
}

// checkUnrounded returns ErrValue if decoding has rounded an integer. decoded is the result of decoding text,
// which a T has produced.
func checkUnrounded[T any](text string, decoded T) error {
	if roundtrip.IsPlainData[T]() {
		return nil
	}
	return asValueError(roundtrip.CheckUnrounded(text, new(decoded)))
}

// checkType returns ErrValue for a struct that would seem to work, and lose everything when its identity moves.
func checkType[T any]() error { return asValueError(roundtrip.CheckType[T]()) }

func asValueError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", ErrValue, err)
}

// splitSchema returns the schema number and the JSON of a column. An invalid prefix stays in the JSON.
func splitSchema(column string) (schema int, text string) {
	rest, hasPrefix := strings.CutPrefix(column, "v")
	if !hasPrefix {
		return 0, column
	}
	number, text, _ := strings.Cut(rest, ":")
	schema, err := strconv.Atoi(number)
	if err != nil || schema < 0 {
		return 0, column
	}
	return schema, text
}
