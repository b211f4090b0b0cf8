package roundtrip

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
)

// unknownMax is how many names UnknownFields returns.
const unknownMax = 20

// UnknownFields returns the sorted names of the fields, at any depth, that have data in the JSON
// stored, and that a write of the decoded value would erase. It compares two encodings, so that it also
// covers types that decode themselves. Those may remove data on purpose, such as an expired entry of a map.
// So data counts only if the type has no place for it. The places of a type that encodes itself are
// unknown: it may have written a name that is none of its fields, such as a computed one.
func UnknownFields(stored string, decoded any) []string {
	rewritten, err := json.Marshal(decoded)
	if err != nil || string(rewritten) == stored {
		return nil
	}
	return unknownFieldsIn([]byte(stored), rewritten, reflect.TypeOf(decoded))
}

// unknownFieldsIn implements UnknownFields. rewritten is the JSON of the t that was decoded from stored.
func unknownFieldsIn(stored, rewritten []byte, t reflect.Type) []string {
	var before, after any
	if json.Unmarshal(stored, &before) != nil || json.Unmarshal(rewritten, &after) != nil {
		return nil
	}
	dropped := map[string]bool{}
	collectUnknown(before, after, t, dropped)
	names := slices.Sorted(maps.Keys(dropped))
	return names[:min(len(names), unknownMax)]
}

// collectUnknown compares two JSON values of type t, which is nil if it is unknown.
func collectUnknown(before, after any, t reflect.Type, dropped map[string]bool) {
	for t != nil && t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	if t == nil || t.Kind() == reflect.Interface {
		return
	}
	switch before := before.(type) {
	case []any:
		after, _ := after.([]any)
		for i := range min(len(before), len(after)) {
			collectUnknown(before[i], after[i], elementType(t), dropped)
		}
	case map[string]any:
		after, _ := after.(map[string]any)
		folded := map[string]any{} // encoding/json ignores the case of a field's name
		for name, value := range after {
			folded[strings.ToLower(name)] = value
		}
		for name, value := range before {
			kept, isKept := after[name]
			if !isKept {
				kept, isKept = folded[strings.ToLower(name)]
			}
			place := placeFor(name, t)
			if isKept {
				collectUnknown(value, kept, place, dropped)
			} else if place == nil && !isEmptyJSON(value) && !MarshalsJSON(reflect.PointerTo(t)) {
				dropped[name] = true
			}
		}
	}
}

// elementType returns the type of the elements of a list, or nil.
func elementType(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Array {
		return t.Elem()
	}
	return nil
}

// placeFor returns the type into which a map or struct decodes a name of a JSON object, or nil.
func placeFor(name string, t reflect.Type) reflect.Type {
	switch {
	case t.Kind() == reflect.Map:
		return t.Elem()
	case t.Kind() == reflect.Struct:
		return storedFieldsOf(t)[strings.ToLower(name)]
	}
	return nil
}

var storedFields sync.Map

// storedFieldsOf returns the types of a struct's fields, by their names in JSON, in lowercase.
func storedFieldsOf(t reflect.Type) map[string]reflect.Type {
	if fields, ok := storedFields.Load(t); ok {
		return fields.(map[string]reflect.Type)
	}
	fields := map[string]reflect.Type{}
	structs := []reflect.Type{t} // the outer ones first, because their fields hide promoted ones
	for i := 0; i < len(structs); i++ {
		for f := range structs[i].Fields() {
			name, isPromoted := nameOf(f)
			name = strings.ToLower(name)
			switch {
			case isIgnored(f):
			case isPromoted && !slices.Contains(structs, indirect(f.Type)):
				structs = append(structs, indirect(f.Type))
			case !isPromoted && fields[name] == nil:
				fields[name] = f.Type
			}
		}
	}
	storedFields.Store(t, fields)
	return fields
}

// nameOf returns a field's name in JSON. If isPromoted, JSON has the field's own fields instead.
func nameOf(f reflect.StructField) (name string, isPromoted bool) {
	isEmbedded := taggedName(f) == "" && (f.Anonymous || f.Tag.Get("json") == ",embed")
	return cmp.Or(taggedName(f), f.Name), isEmbedded && isStruct(f.Type)
}

func taggedName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// zeroTime is the JSON of a time.Time that has not been set.
const zeroTime = "0001-01-01T00:00:00Z"

// isEmptyJSON reports whether a JSON value is null, false, 0, "", [], {} or the zero time. {"ann":0} is not
// empty: it could be a struct that has not been set, but also a map.
func isEmptyJSON(value any) bool {
	v := reflect.ValueOf(value)
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return value == nil || v.IsZero() || value == zeroTime
}
