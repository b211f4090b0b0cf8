package architecture

import (
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// clientPackages are what a client program imports.
var clientPackages = []string{
	"lookupclient", "lookupclient/service", "lookupclient/sqlstate", "lookupclient/httproute",
	"lookupclient/grpcroute", "lookupclient/fence", "lookupclient/peertls", "lookupclient/prommetrics",
}

// serverModules are prefixes of the import paths that only a server needs.
var serverModules = []string{"github.com/hashicorp/raft", "go.etcd.io/bbolt", "github.com/boltdb/bolt"}

// `go mod tidy` also reads the tests of every package that a program imports, under all build tags.
// What those import ends up in the program's go.sum, and can conflict with its other dependencies.
func TestClientTestsImportNoServer(t *testing.T) {
	var roots []string
	for _, name := range clientPackages {
		roots = append(roots, module+"/"+name)
	}
	for _, client := range withDependencies(t, roots...) {
		for _, imported := range importsOf(t, client).all {
			if needsServer(t, imported) {
				t.Errorf("%s or its tests import the server through %s; "+
					"tests that need a cluster belong in lookupclient/internal/integration", client, imported)
			}
		}
	}
}

func TestClientTestsImportNoServerCanFail(t *testing.T) {
	if !needsServer(t, module+"/lookupclient/service/servicetest") {
		t.Error("servicetest does not count as importing the server")
	}
}

func needsServer(t *testing.T, path string) bool {
	return slices.ContainsFunc(withDependencies(t, path), func(dependency string) bool {
		return slices.ContainsFunc(serverModules, func(prefix string) bool { return strings.HasPrefix(dependency, prefix) })
	})
}

// withDependencies returns the packages and all that they import outside their tests.
func withDependencies(t *testing.T, paths ...string) []string {
	found := map[string]bool{}
	var visit func(path string)
	visit = func(path string) {
		if found[path] {
			return
		}
		found[path] = true
		for _, imported := range importsOf(t, path).product {
			visit(imported)
		}
	}
	for _, path := range paths {
		visit(path)
	}
	return slices.Sorted(maps.Keys(found))
}

// imports are the import paths of a package's files, without and with its tests.
type imports struct{ product, all []string }

var knownImports = map[string]imports{}

// importsOf ignores build tags. It returns nothing for a package of another module.
func importsOf(t *testing.T, path string) imports {
	name, isOurs := strings.CutPrefix(path, module+"/")
	found, isKnown := knownImports[path]
	if !isOurs || isKnown {
		return found
	}
	files, err := filepath.Glob(filepath.Join("../..", name, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s has %d files: %v", name, len(files), err)
	}
	for _, file := range files {
		parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		for _, spec := range parsed.Imports {
			imported := strings.Trim(spec.Path.Value, `"`)
			found.all = append(found.all, imported)
			if !strings.HasSuffix(file, "_test.go") {
				found.product = append(found.product, imported)
			}
		}
	}
	slices.Sort(found.all)
	found.all = slices.Compact(found.all)
	knownImports[path] = found
	return found
}
