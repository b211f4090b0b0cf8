package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
)

// facts is a set of statements that are true of a version.
type facts map[string]bool

func (f facts) add(format string, args ...any) { f[fmt.Sprintf(format, args...)] = true }

func (f facts) addIf(holds bool, fact string) {
	if holds {
		f[fact] = true
	}
}

// compare returns an error if got lacks a fact of want. It also does so if want has fewer than
// atLeast facts, because then the observation itself is broken.
func compare(want, got facts, atLeast int) error {
	if len(want) < atLeast {
		return fmt.Errorf("observed only %d facts of the release, want at least %d", len(want), atLeast)
	}
	lost := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(f string) bool { return got[f] })
	if len(lost) > 0 {
		return fmt.Errorf("%d of %d facts are no longer true:\n%s",
			len(lost), len(want), strings.Join(lost, "\n"))
	}
	return nil
}

func expect(t *testing.T, what string, want, got facts, atLeast int) {
	t.Helper()
	if err := compare(want, got, atLeast); err != nil {
		t.Errorf("%s: %v", what, err)
	} else {
		t.Logf("%s: %d facts hold", what, len(want))
	}
}

// walkJSON visits every value of a sequence of JSON documents. A path looks like ".servers[].name".
func walkJSON(b []byte, visit func(path string, value any)) error {
	var walk func(path string, value any)
	walk = func(path string, value any) {
		visit(path, value)
		switch value := value.(type) {
		case map[string]any:
			for key, field := range value {
				walk(path+"."+key, field)
			}
		case []any:
			for _, element := range value {
				walk(path+"[]", element)
			}
		}
	}
	for d := json.NewDecoder(bytes.NewReader(b)); ; {
		var doc any
		if err := d.Decode(&doc); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		walk("", doc)
	}
}

func jsonType(value any) string {
	switch value.(type) {
	case map[string]any:
		return "object"
	case []any:
		return "array"
	case string:
		return "string"
	case float64:
		return "number"
	case bool:
		return "boolean"
	}
	return "null"
}

func isScalar(value any) bool { return jsonType(value) != "object" && jsonType(value) != "array" }
