package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"io"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/berth/berth/raftnode/internal/api/requestlimit"
)

// This file checks a body's syntax and counts its items in one pass, before the decoder allocates them.

// readRequest returns the first JSON value of a body for request type m. It fails if one of the request's
// lists or maps has too many items, and returns [io.EOF] if the body is empty.
func readRequest(r io.Reader, m protoreflect.MessageDescriptor) ([]byte, error) {
	var body bytes.Buffer
	if _, err := io.Copy(&body, r); err != nil {
		return nil, err
	}
	text := bytes.TrimLeft(body.Bytes(), " \t\r\n")

	// protojson rejects duplicate names and invalid UTF-8, with their positions.
	d := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	err := scanRequest(d, m)
	if err == nil {
		return text[:d.InputOffset()], nil
	}
	if tooMany, ok := status.FromError(err); ok {
		return nil, errors.New(tooMany.Message()) // the gateway adds the code
	}
	// The API reports a syntax error in the words of encoding/json.
	return nil, cmp.Or(json.NewDecoder(&body).Decode(new(json.RawMessage)), err)
}

// scanRequest reads one value, and counts the items of m's repeated fields. No body has a nested list.
func scanRequest(d *jsontext.Decoder, m protoreflect.MessageDescriptor) error {
	if d.PeekKind() != '{' {
		return d.SkipValue()
	}
	return scanChildren(d, func() error {
		name, err := d.ReadToken()
		if err != nil {
			return err
		}
		field := fieldNamed(m, name.String())
		isContainer := d.PeekKind() == '[' || d.PeekKind() == '{'
		if field == nil || field.Cardinality() != protoreflect.Repeated || !isContainer {
			return d.SkipValue()
		}
		return scanItems(d, field)
	})
}

// scanItems reads the list or the map of a field, and stops at the first item beyond its limit.
func scanItems(d *jsontext.Decoder, field protoreflect.FieldDescriptor) error {
	items, hasKeys := 0, d.PeekKind() == '{'
	return scanChildren(d, func() error {
		items++
		if err := requestlimit.CheckItems(field, items); err != nil {
			return err
		}
		if hasKeys {
			if _, err := d.ReadToken(); err != nil {
				return err
			}
		}
		_, err := d.ReadValue() // SkipValue would read an object token by token
		return err
	})
}

// scanChildren reads an object or an array. scanChild must read one name and its value, or one item.
func scanChildren(d *jsontext.Decoder, scanChild func() error) error {
	if _, err := d.ReadToken(); err != nil {
		return err
	}
	for d.PeekKind() != '}' && d.PeekKind() != ']' {
		if err := scanChild(); err != nil {
			return err
		}
	}
	_, err := d.ReadToken()
	return err
}
