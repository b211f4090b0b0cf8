package compat

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// edit is a change to a sample. broken is part of the expected report, or empty for no break.
type edit struct{ from, to, broken string }

// testEdits applies each edit to the sample, and compares the result with the sample.
func testEdits(t *testing.T, sample string, edits []edit, report func(before, after string) string) {
	for _, e := range edits {
		if !strings.Contains(sample, e.from) {
			t.Fatalf("the sample lacks %q", e.from)
		}
		got := report(sample, strings.Replace(sample, e.from, e.to, 1))
		if !strings.Contains(got, e.broken) || e.broken == "" && got != "" {
			t.Errorf("%q changed to %q: got %q, want %q", e.from, e.to, got, e.broken)
		}
	}
}

func compareBy(observe func(sample string) facts) func(before, after string) string {
	return func(before, after string) string {
		return strings.Join(observe(before).lostIn(observe(after)), "\n")
	}
}

func TestAPIBreaks(t *testing.T) {
	paths := []string{"internal/inner", "snapshot", "placement", "lookupclient", "raftnode"}
	const sample = `package inner; type Shown struct{ A int }; type Hidden struct{ B int }
		--- package snapshot; type View struct{ V int }
		--- package placement; type Phase int; const Settled Phase = 1; type Verdict struct{ D int }; func Choose() {}
		--- package lookupclient; import ("M/internal/inner"; "M/placement")
		type Config struct{ Files []*inner.Shown; h inner.Hidden; P placement.Phase }; func Dial(Config) {}
		--- package raftnode; import "M/snapshot"
		type Node struct{ N int; S snapshot.View }; func Open() *Node { return nil }; func ReadLog() {}`
	load := func(source string) map[string]*types.Package {
		packages := packageSet{}
		for i, text := range strings.Split(strings.ReplaceAll(source, "M/", module+"/"), "---") {
			path, files := module+"/"+paths[i], token.NewFileSet()
			file, err := parser.ParseFile(files, path, text, 0)
			must(t, err)
			packages[path], err = (&types.Config{Importer: packages}).Check(path, files, []*ast.File{file}, nil)
			must(t, err)
		}
		return packages
	}
	testEdits(t, sample, []edit{
		{"func Dial", "func More() {}; func Dial", ""},
		{"B int", "C int", ""},
		{"V int", "C int", ""},
		{"D int", "C int", ""},
		{"Choose", "Pick", ""},
		{"ReadLog", "Scan", ""},
		{"func Dial", "func Connect", "lookupclient: Dial: removed"},
		{"Dial(Config)", "Dial(*Config)", "lookupclient: Dial: changed"},
		{"A int", "C int", "internal/inner: Shown.A: removed"},
		{"Settled", "Done", "placement: Settled: removed"},
		{"Open()", "Open(int)", "raftnode: Open: changed"},
		{"N int", "C int", "raftnode: Node.N: removed"},
	}, func(before, after string) string { return strings.Join(apiBreaks(load(before), load(after)), "\n") })
	if got := apiBreaks(load(sample), nil); !slices.Contains(got, "lookupclient: package removed") {
		t.Errorf("all packages removed: got %q", got)
	}
}

type packageSet map[string]*types.Package

func (s packageSet) Import(path string) (*types.Package, error) { return s[path], nil }

func TestProtoFacts(t *testing.T) {
	const sample = `syntax = "proto3"; package p; import "google/api/annotations.proto";
		message M { uint64 a_b = 1; oneof o { string c = 2; } map<string, string> m = 3; }
		enum E { ZERO = 0; ONE = 1; }
		service S { rpc Get(M) returns (M) { option (google.api.http) = {get: "/v1/m"}; } }`
	testEdits(t, sample, []edit{
		{"uint64", "bool more = 9; uint64", ""},
		{`get: "/v1/m"`, `get: "/v2/m" additional_bindings {get: "/v1/m"}`, ""},
		{"a_b = 1", "a_b = 4", "p.M.a_b"},
		{"a_b = 1", `a_b = 1 [json_name = "ab"]`, "p.M.a_b"},
		{"a_b = 1", `other = 1 [json_name = "aB"]`, "p.M.a_b"},
		{"uint64", "fixed64", "p.M.a_b"},
		{"uint64", "repeated uint64", "p.M.a_b"},
		{"uint64", "optional uint64", "p.M.a_b"},
		{"oneof o { string c = 2; }", "string c = 2;", "p.M.c"},
		{"string, string", "string, bytes", "p.M.MEntry.value"},
		{"ONE = 1", "ONE = 2", "ONE"},
		{"returns (M)", "returns (stream M)", "p.S.Get"},
		{"get:", "delete:", "get /v1/m"},
	}, compareBy(func(s string) facts { return protoFacts(t, fstest.MapFS{"p.proto": {Data: []byte(s)}}) }))
}

func TestJSONShape(t *testing.T) {
	testEdits(t, `{"list": [{"epoch": "1"}]} {"error": {"reason": "GONE", "message": "text"}}`, []edit{
		{`"1"`, `"2", "more": 1`, ""},
		{`"text"`, `"other words"`, ""},
		{`"1"`, `1`, "$.list[].epoch has type string"},
		{`"epoch"`, `"token"`, "$.list[].epoch"},
		{"GONE", "LOST", "reason is GONE"},
	}, compareBy(func(s string) facts {
		f := facts{}
		addShape(t, f, "", []byte(s))
		return f
	}))
}

func TestJSONValues(t *testing.T) {
	testEdits(t, `{"read": {"index": "1"}, "l": [{"key": "a", "epoch": "5"}, {"key": "b", "epoch": "5"}]}`, []edit{
		{`"1"`, `"2"`, ""},
		{`"5"`, `"6"`, "a: .l[].epoch = 5"},
	}, compareBy(func(s string) facts {
		f := facts{}
		addValues(t, f, "", []byte(s))
		return f
	}))
}

func TestMetricFacts(t *testing.T) {
	testEdits(t, "# HELP berth_a Text.\n# TYPE berth_a gauge\nberth_a{phase=\"x\",server=\"s1\"} 7\n", []edit{
		{"Text", "Other words", ""},
		{`"s1"} 7`, `"s2",more="y"} 8`, ""},
		{"gauge", "counter", "berth_a is a gauge"},
		{"server=", "node=", "label server"},
		{`"x"`, `"y"`, `phase="x"`},
	}, compareBy(func(s string) facts {
		f := facts{}
		addMetrics(f, s)
		return f
	}))
}

func TestUnknownCommit(t *testing.T) {
	err := extract("../..", strings.Repeat("1", 40), filepath.Join(t.TempDir(), "src"))
	if err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("got %v, want advice for a shallow clone", err)
	}
}
