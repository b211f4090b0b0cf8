// Package apijson encodes the API's messages as JSON on one line, for the HTTP API and the command line.
//
// The output equals that of protojson without whitespace. protojson varies its whitespace on purpose from
// build to build, so its output would have to be compacted. That costs several times as much as this encoder,
// and would be most of the cost of a watch or a listing. A test compares the two encoders on every message of
// the API.
package apijson

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Options configure the encoding.
type Options struct {
	// EmptyLists encodes an empty list as [], at any depth. Other fields that are not set stay omitted.
	EmptyLists bool
}

// Append appends the JSON of a message to b.
func (o Options) Append(b []byte, m proto.Message) ([]byte, error) {
	e := encoder{Options: o, out: b}
	e.message(m.ProtoReflect())
	return e.out, e.err
}

type encoder struct {
	Options
	out []byte
	err error // if err is set, out is not valid JSON
}

func (e *encoder) add(text string) { e.out = append(e.out, text...) }

// separate adds a comma, unless an object or a list has just begun.
func (e *encoder) separate() {
	if last := e.out[len(e.out)-1]; last != '{' && last != '[' {
		e.add(",")
	}
}

func (e *encoder) message(m protoreflect.Message) {
	if t, ok := m.Interface().(*timestamppb.Timestamp); ok && t.IsValid() {
		e.timestamp(t)
		return
	}
	descriptor := m.Descriptor()
	if descriptor.ParentFile().Package() == "google.protobuf" {
		e.wellKnown(m.Interface())
		return
	}
	e.add("{")
	fields := descriptor.Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if m.Has(field) || (e.EmptyLists && field.IsList()) {
			e.field(field, m.Get(field))
		}
	}
	e.add("}")
}

// wellKnown adds one of protobuf's well-known types, such as a duration. Each has its own JSON form, so
// protojson encodes it.
func (e *encoder) wellKnown(m proto.Message) {
	text, err := protojson.Marshal(m)
	out := bytes.NewBuffer(e.out)
	if err == nil {
		err = json.Compact(out, text)
	}
	if err != nil {
		e.err = err
	}
	e.out = out.Bytes()
}

// timestamp adds a time with 0, 3, 6 or 9 digits after the seconds.
func (e *encoder) timestamp(t *timestamppb.Timestamp) {
	e.add(`"`)
	e.out = t.AsTime().AppendFormat(e.out, "2006-01-02T15:04:05.000000000")
	for range 3 {
		e.out = bytes.TrimSuffix(e.out, []byte("000"))
	}
	e.out = bytes.TrimSuffix(e.out, []byte("."))
	e.add(`Z"`)
}

func (e *encoder) field(field protoreflect.FieldDescriptor, v protoreflect.Value) {
	e.separate()
	e.add(`"`)
	e.add(field.JSONName()) // the name has only letters and digits, so it needs no escaping
	e.add(`":`)
	switch {
	case field.IsList():
		e.list(field, v.List())
	case field.IsMap():
		e.entries(field, v.Map())
	default:
		e.value(field, v)
	}
}

func (e *encoder) list(field protoreflect.FieldDescriptor, list protoreflect.List) {
	e.add("[")
	for i := range list.Len() {
		e.separate()
		e.value(field, list.Get(i))
	}
	e.add("]")
}

// entries adds a map, ordered by the text of its keys.
func (e *encoder) entries(field protoreflect.FieldDescriptor, m protoreflect.Map) {
	values := make(map[string]protoreflect.Value, m.Len())
	for key, v := range m.Range {
		values[key.String()] = v
	}
	e.add("{")
	for _, key := range slices.Sorted(maps.Keys(values)) {
		e.separate()
		e.text(key)
		e.add(":")
		e.value(field.MapValue(), values[key])
	}
	e.add("}")
}

// value adds a single value of a field. A 64-bit integer is a string, because JavaScript would round it.
func (e *encoder) value(field protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch field.Kind() {
	case protoreflect.StringKind:
		e.text(v.String())
	case protoreflect.BytesKind:
		e.text(base64.StdEncoding.EncodeToString(v.Bytes()))
	case protoreflect.BoolKind:
		e.out = strconv.AppendBool(e.out, v.Bool())
	case protoreflect.Int32Kind, protoreflect.Sint32Kind, protoreflect.Sfixed32Kind:
		e.out = strconv.AppendInt(e.out, v.Int(), 10)
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		e.out = strconv.AppendUint(e.out, v.Uint(), 10)
	case protoreflect.Int64Kind, protoreflect.Sint64Kind, protoreflect.Sfixed64Kind:
		e.add(`"`)
		e.out = strconv.AppendInt(e.out, v.Int(), 10)
		e.add(`"`)
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		e.add(`"`)
		e.out = strconv.AppendUint(e.out, v.Uint(), 10)
		e.add(`"`)
	case protoreflect.FloatKind, protoreflect.DoubleKind:
		e.float(v)
	case protoreflect.EnumKind:
		e.enum(field.Enum(), v.Enum())
	case protoreflect.MessageKind, protoreflect.GroupKind:
		e.message(v.Message())
	}
}

func (e *encoder) float(v protoreflect.Value) {
	switch f := v.Float(); {
	case math.IsNaN(f):
		e.text("NaN")
	case math.IsInf(f, 1):
		e.text("Infinity")
	case math.IsInf(f, -1):
		e.text("-Infinity")
	default:
		text, _ := json.Marshal(v.Interface()) // a finite number cannot fail
		e.out = append(e.out, text...)
	}
}

// enum adds the name of an enum value. A value from a newer release has no name here, so enum adds its
// number.
func (e *encoder) enum(enum protoreflect.EnumDescriptor, n protoreflect.EnumNumber) {
	if known := enum.Values().ByNumber(n); known != nil {
		e.text(string(known.Name()))
	} else {
		e.out = strconv.AppendInt(e.out, int64(n), 10)
	}
}

var shortEscapes = map[byte]string{'"': `\"`, '\\': `\\`, '\b': `\b`, '\f': `\f`, '\n': `\n`, '\r': `\r`, '\t': `\t`}

// text adds a string, and escapes only what JSON requires.
func (e *encoder) text(s string) {
	if !utf8.ValidString(s) {
		e.err = fmt.Errorf("the string %.80q contains invalid UTF-8", s)
	}
	e.add(`"`)
	added := 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		e.add(s[added:i])
		added = i + 1
		if escape, ok := shortEscapes[c]; ok {
			e.add(escape)
		} else {
			e.out = fmt.Appendf(e.out, `\u%04x`, c)
		}
	}
	e.add(s[added:])
	e.add(`"`)
}
