package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"
)

// facts is a set of statements that are true of a version.
type facts map[string]bool

func (f facts) add(format string, args ...any) { f[fmt.Sprintf(format, args...)] = true }

// lostIn returns the facts of f that other lacks, in order.
func (f facts) lostIn(other facts) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f)), func(fact string) bool { return other[fact] })
}

// expect fails a check if the tree lacks a fact of the release, unless that is an intended break. It
// also fails if the release has fewer than factsMin facts, because then the observation is broken.
func expect(t *testing.T, check, what string, release, tree facts, factsMin int) {
	t.Helper()
	if len(release) < factsMin {
		t.Errorf("%s: observed only %d facts of the release, want at least %d", what, len(release), factsMin)
	}
	t.Logf("%s: compared %d facts", what, len(release))
	reportDifferences(t, check, what, release.lostIn(tree))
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
