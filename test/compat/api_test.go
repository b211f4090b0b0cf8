package compat

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
)

// allowedChange matches what apidiff calls incompatible and berth does not: a new RPC in a
// generated client interface, and a new value of a constant that numbers versions.
var allowedChange = regexp.MustCompile(`^` + module + `/(` +
	`lookupclient/apiv1: \w+Client\.\w+: added$|` +
	`(fsm: FeatureLevel|snapshot: Format|jepsen-lite/history: Format): value changed)`)

func checkAPI(t *testing.T, release, tree *version) {
	before, after := loadPackages(t, release), loadPackages(t, tree)
	packages, names := 0, 0
	for path, p := range before {
		if !isInternal(path) {
			packages, names = packages+1, names+p.Scope().Len()
		}
	}
	if packages < 25 || names < 1000 {
		t.Fatalf("observed only %d packages with %d names", packages, names)
	}
	for _, dir := range nestedModules(t) {
		if after[module+"/"+dir] == nil {
			t.Errorf("observed no package %s", dir)
		}
	}
	t.Logf("%d packages with %d names", packages, names)
	for _, change := range apiBreaks(before, after) {
		t.Error(change)
	}
}

func isInternal(path string) bool { return strings.Contains(path+"/", "/internal/") }

// loadPackages returns the packages of all modules, except commands, from the compiler's export data.
func loadPackages(t *testing.T, v *version) map[string]*types.Package {
	exports := map[string]string{}
	for line := range strings.Lines(v.exports) {
		if path, file, ok := strings.Cut(strings.TrimSpace(line), " "); ok {
			exports[path] = file
		}
	}
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	packages := map[string]*types.Package{}
	for path := range exports {
		p, err := imports.Import(path)
		must(t, err)
		packages[path] = p
	}
	return packages
}

// apiBreaks returns the incompatible changes to importable packages, and to the types of internal
// packages that they expose. apidiff compares a type of another package only by its name.
func apiBreaks(before, after map[string]*types.Package) (breaks []string) {
	exposed := exposedTypes(before)
	for path, p := range before {
		if after[path] == nil {
			if !isInternal(path) {
				breaks = append(breaks, path+": package removed")
			}
			continue
		}
		for _, c := range apidiff.Changes(p, after[path]).Changes {
			change := path + ": " + c.Message
			visible := !isInternal(path) || exposed[path+"."+firstName.FindString(c.Message)]
			if !c.Compatible && visible && !allowedChange.MatchString(change) {
				breaks = append(breaks, change)
			}
		}
	}
	slices.Sort(breaks)
	return breaks
}

// firstName finds T in a message about "T.Field" or "(*T).Method".
var firstName = regexp.MustCompile(`\w+`)

// exposedTypes returns the full names of the types that a user reaches from exported names.
func exposedTypes(packages map[string]*types.Package) map[string]bool {
	exposed := map[string]bool{}
	var visit func(types.Type)
	visitExported := func(o types.Object) {
		if o.Exported() {
			visit(o.Type())
		}
	}
	visit = func(t types.Type) {
		switch t := types.Unalias(t).(type) {
		case *types.Named:
			if name := t.String(); !exposed[name] {
				exposed[name] = true
				visit(t.Underlying())
				for m := range t.Methods() {
					visitExported(m)
				}
			}
		case *types.Struct:
			for f := range t.Fields() {
				visitExported(f)
			}
		case *types.Interface:
			for m := range t.Methods() {
				visitExported(m)
			}
		case *types.Signature:
			for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
				visit(v.Type())
			}
		case interface{ Elem() types.Type }: // pointer, slice, array, map or channel
			visit(t.Elem())
		}
	}
	for path, p := range packages {
		if !isInternal(path) {
			for _, name := range p.Scope().Names() {
				visitExported(p.Scope().Lookup(name))
			}
		}
	}
	return exposed
}
