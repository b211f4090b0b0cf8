package jobrow

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"strconv"

	"github.com/berth/berth/internal/jsonscan"
)

// This file converts an envelope from and to JSON. An envelope is anything that contains entries: a header, a
// delivery, or a frame of the agent's link.
//
// The arguments of one entry must not make a whole envelope fail. But encoding/json rejects more than 10,000
// levels, the envelope adds a few, and a stored entry may be from a release without a limit on nesting. So if
// encoding/json fails, it gets the envelope again, with a number in place of each entry's arguments.

// argsName precedes the arguments of an entry. It cannot occur within a string, where a quote is escaped.
var argsName = []byte(`"args":`)

var errInvalidArgs = errors.New("the arguments of an entry are not valid JSON")

// MarshalEnvelope returns the JSON of an envelope. It writes no escapes for HTML, because the libraries for other
// languages write none, and the same data must count the same toward a limit in each language.
func MarshalEnvelope(v any) ([]byte, error) {
	options := jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.EscapeForHTML(false))
	if text, err := jsonv2.Marshal(v, options); err == nil {
		return text, nil
	}

	var allArgs []json.RawMessage
	takeOut := jsonv2.MarshalFunc(func(args json.RawMessage) ([]byte, error) {
		if !json.Valid(args) {
			return nil, errInvalidArgs
		}
		allArgs = append(allArgs, args)
		return []byte("0"), nil
	})
	text, err := jsonv2.Marshal(v, options, jsonv2.WithMarshalers(takeOut))
	if err != nil {
		return nil, err
	}
	return replaceArgs(text, func(i int, _ []byte) []byte { return allArgs[i] }), nil
}

// UnmarshalEnvelope is the inverse of [MarshalEnvelope].
func UnmarshalEnvelope(text []byte, v any) error {
	if json.Unmarshal(text, v) == nil {
		return nil
	}

	allArgs := map[string][]byte{} // by the number that has replaced them
	text = replaceArgs(text, func(i int, args []byte) []byte {
		number := strconv.Itoa(i)
		allArgs[number] = args
		return []byte(number)
	})
	putBack := jsonv2.UnmarshalFunc(func(number []byte, args *json.RawMessage) error {
		*args = bytes.Clone(allArgs[string(number)])
		if !json.Valid(*args) {
			return errInvalidArgs
		}
		return nil
	})
	return jsonv2.Unmarshal(text, v, json.DefaultOptionsV1(), jsonv2.WithUnmarshalers(putBack))
}

// replaceArgs returns a copy of an envelope, with the result of replace for the arguments of each entry.
func replaceArgs(text []byte, replace func(i int, args []byte) []byte) (replaced []byte) {
	for i := 0; ; i++ {
		before, rest, hasArgs := bytes.Cut(text, argsName)
		replaced = append(replaced, before...)
		if !hasArgs {
			return replaced
		}
		length, _ := jsonscan.Value(rest)
		replaced = append(append(replaced, argsName...), replace(i, rest[:length])...)
		text = rest[length:]
	}
}
