package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/parse"
)

// This file rewrites values as people type them (level=leader, "ttl":"1m") into the strict forms
// that the gateway parses. It changes nothing else.

// canonicalQuery checks and rewrites a query that holds fields of request, or no fields if request
// is nil. An unknown parameter is an error, because a misspelled filter would match everything.
func canonicalQuery(raw string, request protoreflect.MessageDescriptor) (string, error) {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return "", fmt.Errorf("invalid query: %w", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		field := fieldAt(request, name)
		if field == nil {
			return "", fmt.Errorf("unknown parameter %.80q", name)
		}
		values := query[name]
		if field.IsList() && field.Enum() != nil {
			if values, err = parse.List(strings.Join(values, ",") + ","); err != nil {
				return "", fmt.Errorf("%s: %w", name, err)
			}
		}
		for i := range values {
			if values[i], err = canonicalParameter(field, values[i]); err != nil {
				return "", fmt.Errorf("%s: %w", name, err)
			}
		}
		query[name] = values
	}
	return query.Encode(), nil
}

// fieldAt returns the field of m with a path such as "retry.requestId", or nil.
func fieldAt(m protoreflect.MessageDescriptor, path string) (field protoreflect.FieldDescriptor) {
	for name := range strings.SplitSeq(path, ".") {
		if m == nil {
			return nil
		}
		field = fieldNamed(m, name)
		if field == nil {
			return nil
		}
		m = field.Message()
		if field.Cardinality() == protoreflect.Repeated || isDuration(field) {
			m = nil
		}
	}
	return field
}

func fieldNamed(m protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	if field := m.Fields().ByJSONName(name); field != nil {
		return field
	}
	return m.Fields().ByName(protoreflect.Name(name))
}

func isDuration(field protoreflect.FieldDescriptor) bool {
	return field.Message() != nil && field.Message().FullName() == "google.protobuf.Duration"
}

func canonicalParameter(field protoreflect.FieldDescriptor, value string) (string, error) {
	switch {
	case field.Enum() != nil:
		if _, err := strconv.ParseInt(value, 10, 32); err == nil {
			return value, nil
		}
		return enumName(field.Enum(), value)
	case isDuration(field):
		d, err := parse.Duration(value)
		return d.String(), err
	case field.Kind() == protoreflect.BoolKind:
		return strings.ToLower(value), nil
	case field.Name() == "page_size", field.Name() == "limit":
		if _, err := strconv.ParseUint(value, 10, 32); errors.Is(err, strconv.ErrRange) {
			return strconv.FormatUint(math.MaxUint32, 10), nil // the API clamps it
		}
	}
	return value, nil
}

// enumName returns the name of the value of enum that s stands for.
func enumName(enum protoreflect.EnumDescriptor, s string) (string, error) {
	names := make([]string, enum.Values().Len())
	for i := range names {
		names[i] = string(enum.Values().Get(i).Name())
	}
	if name, ok := parse.Enum(s, names...); ok {
		return name, nil
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == "UNSPECIFIED" })
	return "", fmt.Errorf("invalid value %.80q: must be one of %s", s, strings.Join(names, ", "))
}

// canonicalJSON rewrites the enums and durations in valid JSON for message m. It copies all other
// bytes: decoding and encoding them would hide duplicate fields and invalid UTF-8 from protojson.
func canonicalJSON(raw []byte, m protoreflect.MessageDescriptor) ([]byte, error) {
	return rewriteChildren(raw, '{', func(name string, value []byte) ([]byte, error) {
		field := fieldNamed(m, name)
		if field == nil || field.IsMap() || !hasTypedValue(field) {
			return value, nil
		}
		rewrite := func(_ string, value []byte) ([]byte, error) { return canonicalJSONValue(field, value) }
		if field.IsList() {
			return rewriteChildren(value, '[', rewrite)
		}
		return rewrite(name, value)
	})
}

// hasTypedValue reports whether field is or contains an enum or a duration. No request is
// recursive.
func hasTypedValue(field protoreflect.FieldDescriptor) bool {
	if m := field.Message(); m != nil && !isDuration(field) {
		for i := range m.Fields().Len() {
			if hasTypedValue(m.Fields().Get(i)) {
				return true
			}
		}
	}
	return field.Enum() != nil || isDuration(field)
}

func canonicalJSONValue(field protoreflect.FieldDescriptor, raw []byte) ([]byte, error) {
	if field.Enum() == nil && !isDuration(field) {
		return canonicalJSON(raw, field.Message())
	}
	var s string
	if raw[0] != '"' || json.Unmarshal(raw, &s) != nil {
		return raw, nil
	}
	var err error
	if field.Enum() != nil {
		if s, err = enumName(field.Enum(), s); err == nil {
			return json.Marshal(s)
		}
	} else if protojson.Unmarshal(raw, &durationpb.Duration{}) == nil {
		return raw, nil // its range is larger than that of a time.Duration
	} else {
		var d time.Duration
		if d, err = parse.Duration(s); err == nil {
			return protojson.Marshal(durationpb.New(d))
		}
	}
	return nil, fmt.Errorf("%s: %w", field.JSONName(), err)
}

// rewriteChildren replaces each value in a JSON object or array by the result of rewrite, which
// also gets the value's name in an object. If raw does not start with open, it is left as it is.
func rewriteChildren(raw []byte, open json.Delim, rewrite func(name string, value []byte) ([]byte, error)) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(raw))
	if token, _ := d.Token(); token != open {
		return raw, nil
	}
	out, copied := make([]byte, 0, len(raw)), 0
	for d.More() {
		name := ""
		if open == '{' {
			token, _ := d.Token() // an error recurs in Decode
			name, _ = token.(string)
		}
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return nil, err
		}
		end := int(d.InputOffset())
		replacement, err := rewrite(name, value)
		if err != nil {
			return nil, err
		}
		out, copied = append(append(out, raw[copied:end-len(value)]...), replacement...), end
	}
	return append(out, raw[copied:]...), nil
}
