package output

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"strings"
)

// An empty list is printed as [], because jq cannot iterate over null or a missing field.
//
// Other zero values stay omitted. Scripts test for
// their absence, as with nextPageToken, and jq takes both "" and a 64-bit "0" for true. A zero may
// also stand for a value that the server does not know.

// addEmptyLists rewrites doc, which encoding/json has produced from v, so that each empty slice is [].
// Tags cannot do that: a nil slice is either omitted or null.
func addEmptyLists(doc json.RawMessage, v reflect.Value) (json.RawMessage, error) {
	if !v.IsValid() || v.Type().Implements(reflect.TypeFor[json.Marshaler]()) {
		return doc, nil
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return addEmptyLists(doc, v.Elem())
	case reflect.Slice:
		return addToItems(doc, v)
	case reflect.Map:
		return addToValues(doc, v)
	case reflect.Struct:
		return addToFields(doc, v)
	}
	return doc, nil
}

func addToItems(doc json.RawMessage, slice reflect.Value) (json.RawMessage, error) {
	if !isList(slice.Type()) {
		return doc, nil
	}
	if slice.Len() == 0 {
		return json.RawMessage("[]"), nil
	}
	var items []json.RawMessage
	err := json.Unmarshal(doc, &items)
	for i := 0; i < len(items) && err == nil; i++ {
		items[i], err = addEmptyLists(items[i], slice.Index(i))
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(items)
}

func addToValues(doc json.RawMessage, m reflect.Value) (json.RawMessage, error) {
	if m.Type().Key().Kind() != reflect.String {
		return doc, nil
	}
	var values map[string]json.RawMessage
	err := json.Unmarshal(doc, &values)
	for entry := m.MapRange(); entry.Next() && err == nil; {
		key := entry.Key().String()
		if value, ok := values[key]; ok {
			values[key], err = addEmptyLists(value, entry.Value())
		}
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(values)
}

// addToFields keeps the order of the fields.
func addToFields(doc json.RawMessage, object reflect.Value) (json.RawMessage, error) {
	if !bytes.HasPrefix(doc, []byte("{")) { // it is encoded as text
		return doc, nil
	}
	var encoded map[string]json.RawMessage
	if err := json.Unmarshal(doc, &encoded); err != nil {
		return nil, err
	}
	var members []string
	for _, field := range reflect.VisibleFields(object.Type()) {
		tag, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		name := cmp.Or(tag, field.Name)
		value, err := object.FieldByIndexErr(field.Index) // fails below a nil embedded pointer
		if err != nil || !field.IsExported() || tag == "-" {
			continue
		}
		member, present := encoded[name]
		if !present && !isList(field.Type) {
			continue
		}
		if member, err = addEmptyLists(member, value); err != nil {
			return nil, err
		}
		members = append(members, `"`+name+`":`+string(member))
	}
	return json.RawMessage("{" + strings.Join(members, ",") + "}"), nil
}

// isList reports whether t is a slice that encoding/json encodes as an array.
func isList(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8
}
