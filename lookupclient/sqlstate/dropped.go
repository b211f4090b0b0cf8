package sqlstate

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// droppedMax is how many names droppedFields returns.
const droppedMax = 20

// droppedFields returns the sorted names of the fields, at any depth, that have data in the JSON
// stored, and that a write of the decoded value would erase. It compares two encodings, and not the
// JSON with the type, so that it also covers types that decode themselves.
func droppedFields(stored string, decoded any) []string {
	rewritten, err := json.Marshal(decoded)
	if err != nil || string(rewritten) == stored {
		return nil
	}
	var before, after any
	if json.Unmarshal([]byte(stored), &before) != nil || json.Unmarshal(rewritten, &after) != nil {
		return nil
	}
	dropped := map[string]bool{}
	collectDropped(before, after, dropped)
	names := slices.Sorted(maps.Keys(dropped))
	return names[:min(len(names), droppedMax)]
}

func collectDropped(before, after any, dropped map[string]bool) {
	switch before := before.(type) {
	case []any:
		after, _ := after.([]any)
		for i := range min(len(before), len(after)) {
			collectDropped(before[i], after[i], dropped)
		}
	case map[string]any:
		after, _ := after.(map[string]any)
		folded := map[string]any{} // encoding/json ignores the case of a field's name
		for name, value := range after {
			folded[strings.ToLower(name)] = value
		}
		for name, value := range before {
			kept, ok := after[name]
			if !ok {
				kept, ok = folded[strings.ToLower(name)]
			}
			if ok {
				collectDropped(value, kept, dropped)
			} else if !isEmpty(value) { // the type may have the field, with omitempty
				dropped[name] = true
			}
		}
	}
}

// isEmpty reports whether a JSON value is null, false, 0, "", [] or {}.
func isEmpty(value any) bool {
	v := reflect.ValueOf(value)
	if v.Kind() == reflect.Slice || v.Kind() == reflect.Map {
		return v.Len() == 0
	}
	return value == nil || v.IsZero()
}
