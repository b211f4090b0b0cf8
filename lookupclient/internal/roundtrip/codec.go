package roundtrip

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"unicode/utf8"

	"github.com/berth/berth/internal/jsonscan"
)

// This file has the encoder for values, and for the arguments of jobs and messages.
//
// Arguments follow the rules of values, and some more. A value's unexported field may be a cache, and a stored
// value that JSON alters must still load. But arguments are used once, so any loss gives a wrong result.

// LevelsMax limits the nesting of arrays and objects. Python can decode only about 1,000 levels, less the depth
// of its call stack. The libraries for Node.js and Python have the same limit.
const LevelsMax = 256

// ErrTooDeep means that some JSON exceeds [LevelsMax].
var ErrTooDeep = fmt.Errorf("JSON would have more than %d levels of arrays and objects", LevelsMax)

// asArgs has no escapes for HTML, so that the same arguments have the same size in each language.
var asArgs = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false))

// Encode returns the JSON of a value, unless JSON would alter a string, omit a whole struct, or nest too deeply.
// It takes a pointer, because JSON would otherwise ignore the methods with pointer receivers.
func Encode[T any](v *T) ([]byte, error) { return encode(v, json.DefaultOptionsV1()) }

func encode(v any, options jsonv2.Options) ([]byte, error) {
	text, err := jsonv2.Marshal(v, options)
	if err != nil {
		return nil, err
	}
	if isTooDeep(reflect.TypeOf(v), text) {
		return nil, ErrTooDeep
	}
	if err := checkStrings(v, text); err != nil {
		return nil, err
	}
	return text, CheckStructs(v, text)
}

func isTooDeep(t reflect.Type, text []byte) bool {
	// A predictable type has no interface, and does not contain itself. That spares most large values the scan.
	if len(text) <= 2*LevelsMax || plainnessOf(indirect(t)).isPredictable {
		return false
	}
	_, levels := jsonscan.Value(text)
	return levels > LevelsMax
}

// EncodeArgs is [Encode] for arguments, which must not be nil. It fails if JSON would lose any of their data.
func EncodeArgs(args any) ([]byte, error) {
	t := reflect.TypeOf(args)
	if lacksAddress(t) {
		return nil, fmt.Errorf("JSON would skip a method of the type %v, or of a field, that has a pointer receiver; pass a pointer", t)
	}
	text, err := encode(args, asArgs)
	switch {
	case err != nil:
		return nil, err
	// A json.RawMessage can contain invalid UTF-8. The database would then reject the write of a whole batch.
	case !utf8.Valid(text):
		return nil, errors.New("their JSON is not UTF-8")
	case plainnessOf(indirect(t)).isPredictable:
		return text, nil
	}
	if err := walkStructs(reflect.ValueOf(args), checkWhole); err != nil {
		return nil, err
	}
	// Only the sender's type is known here. If it cannot be decoded, the receiver must have another type.
	if hasLongDigits(string(text)) {
		if decoded := reflect.New(t).Interface(); json.Unmarshal(text, decoded) == nil {
			return text, CheckUnrounded(string(text), decoded)
		}
	}
	return text, nil
}

// DecodeArgs returns the arguments that some JSON has, unless the type A would lose or alter any of their data.
func DecodeArgs[A any](text []byte) (args A, _ error) {
	if err := jsonv2.Unmarshal(text, &args, asArgs, json.UnmarshalArrayFromAnyLength(false)); err != nil {
		return args, err
	}
	again, err := jsonv2.Marshal(&args, asArgs)
	if err != nil {
		return args, fmt.Errorf("the type must also be encodable, to show that it has lost nothing: %w", err)
	}
	if bytes.Equal(again, text) {
		return args, nil
	}
	if fields := unknownFieldsIn(text, again, reflect.TypeFor[A]()); len(fields) > 0 {
		return args, fmt.Errorf("its type lacks the fields %q", fields)
	}
	if countReplacements(again) > countReplacements(text) {
		return args, errors.New("a string has half of a surrogate pair, which only a json.RawMessage can hold")
	}
	return args, CheckUnrounded(string(text), &args)
}
