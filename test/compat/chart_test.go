package compat

import (
	"encoding/json"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v4"
)

// checkChart verifies that the tree's Helm chart accepts every setting that the release's accepts,
// and that a template still reads it. `make test-deploy` checks what the templates make of them.
func checkChart(t *testing.T, release, tree *version) {
	const dir = "deploy/helm/berth"
	before, after := os.DirFS(filepath.Join(release.src, dir)), os.DirFS(filepath.Join(tree.src, dir))
	settings := chartSettings(t, before)
	expect(t, "chart", "chart values", chartFacts(t, before, settings), chartFacts(t, after, settings), 100)
}

// chartSetting is a value at a path such as tls.secretName.
type chartSetting struct {
	path  []string
	value any
}

// chartValues are tried at every path of the schema, in addition to the values that it names.
var chartValues = []any{
	true, false, 0, 1, 9, "", "text", []any{}, []any{"text"}, []any{map[string]any{"name": "text"}},
	map[string]any{}, map[string]any{"name": "text"}, map[string]any{"name": 1},
}

// chartSchema is the part of a JSON schema that names settings.
type chartSchema struct {
	Properties map[string]chartSchema
	Enum       []any
}

// chartSettings returns the settings to try, whether or not the chart accepts them.
func chartSettings(t *testing.T, chart fs.FS) (settings []chartSetting) {
	var root chartSchema
	must(t, json.Unmarshal(readFS(t, chart, "values.schema.json"), &root))
	var walk func(path []string, s chartSchema)
	walk = func(path []string, s chartSchema) {
		for name, child := range s.Properties {
			walk(append(path[:len(path):len(path)], name), child)
		}
		if s.Properties == nil {
			for _, value := range append(s.Enum, chartValues...) {
				settings = append(settings, chartSetting{path, value})
			}
		}
	}
	walk(nil, root)
	return settings
}

// chartFacts merges each setting into the chart's defaults and validates the result, as Helm does.
func chartFacts(t *testing.T, chart fs.FS, settings []chartSetting) facts {
	var document any
	must(t, json.Unmarshal(readFS(t, chart, "values.schema.json"), &document))
	compiler := jsonschema.NewCompiler()
	must(t, compiler.AddResource("values.schema.json", document))
	schema, err := compiler.Compile("values.schema.json")
	must(t, err)
	var defaults map[string]any
	must(t, yaml.Unmarshal(readFS(t, chart, "values.yaml"), &defaults))
	files, err := fs.Glob(chart, "templates/*")
	must(t, err)
	var templates []byte
	for _, file := range files {
		templates = append(templates, readFS(t, chart, file)...)
	}

	f := facts{}
	for _, s := range settings {
		name := strings.Join(s.path, ".")
		if schema.Validate(withValue(defaults, s.path, s.value)) == nil {
			f.add("%s accepts %#v", name, s.value)
		}
		// A template may reach the value through a variable, so only the last name is certain.
		if regexp.MustCompile(`(\.|dig ")` + s.path[len(s.path)-1] + `\b`).Match(templates) {
			f.add("a template reads %s", name)
		}
	}
	return f
}

// withValue returns a copy of values that has a value at a path.
func withValue(values map[string]any, path []string, value any) map[string]any {
	out := map[string]any{}
	maps.Copy(out, values)
	if len(path) > 1 {
		inner, _ := values[path[0]].(map[string]any)
		value = withValue(inner, path[1:], value)
	}
	out[path[0]] = value
	return out
}

func readFS(t *testing.T, files fs.FS, name string) []byte {
	t.Helper()
	b, err := fs.ReadFile(files, name)
	must(t, err)
	return b
}

func TestChartFacts(t *testing.T) {
	const sample = `{"additionalProperties": false, "properties": {
		"size": {"type": "integer", "maximum": 9}, "tls": {"properties": {"mode": {"enum": ["a", "b"]}}}}}
		--- {{ .Values.size }} {{ .Values.tls.mode }}`
	chart := func(s string) fs.FS {
		schema, template, _ := strings.Cut(s, "---")
		return fstest.MapFS{
			"values.schema.json": {Data: []byte(schema)}, "values.yaml": {Data: []byte("size: 3")},
			"templates/a.yaml": {Data: []byte(template)},
		}
	}
	settings := chartSettings(t, chart(sample))
	testEdits(t, sample, []edit{
		{`"size":`, `"more": {}, "size":`, ""},
		{`"integer"`, `["integer", "string"]`, ""},
		{`"tls":`, `"ssl":`, `tls.mode accepts "a"`},
		{`"maximum": 9`, `"maximum": 7`, "size accepts 9"},
		{`, "b"`, "", `tls.mode accepts "b"`},
		{`"properties": {`, `"required": ["tls"], "properties": {`, "size accepts 1"},
		{".Values.size", "3", "a template reads size"},
	}, compareBy(func(s string) facts { return chartFacts(t, chart(s), settings) }))
}
