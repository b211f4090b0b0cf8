package compat

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
)

// allowedChange matches what apidiff calls incompatible and berth does not: a new RPC in a
// generated client interface.
var allowedChange = regexp.MustCompile(`^lookupclient/apiv1: \w+Client\.\w+: added$`)

func checkAPI(t *testing.T, release, tree *version) {
	before, after := loadPackages(t, release), loadPackages(t, tree)
	promised := promisedNames(before)
	t.Logf("%d promised names", len(promised))
	samples := []string{"lookupclient.Open", "placement.Identity", "raftnode.Config", "internal/mtls.Files"}
	for _, name := range samples {
		if !promised[module+"/"+name] {
			t.Errorf("did not observe of the release that it promises %s", name)
		}
	}
	for _, dir := range nestedModules(t) {
		if after[module+"/"+dir] == nil {
			t.Errorf("observed no package %s", dir)
		}
	}
	reportDifferences(t, "api", "Go API", apiBreaks(before, after))
}

func isInternal(path string) bool { return strings.Contains(path+"/", "/internal/") }

// isPromised reports whether all exported names of a package are promised.
func isPromised(path string) bool {
	return strings.HasPrefix(path+"/", module+"/lookupclient/") && !isInternal(path)
}

// hasPromisedTypes reports whether a package's types are promised if a promised name exposes them.
func hasPromisedTypes(path string) bool {
	name, isOurs := strings.CutPrefix(path, module+"/")
	return isOurs && (isPromised(path) || isInternal(path) || name == "placement" || name == "raftnode")
}

// loadPackages returns the packages that have promised names, from the compiler's export data.
func loadPackages(t *testing.T, v *version) map[string]*types.Package {
	const format = `{{if ne .Name "main"}}{{.ImportPath}} {{.Export}}{{end}}`
	list := []string{"list", "-export", "-deps", "-f", format}
	lines := goTool(t, v.src, append(list, "./lookupclient/...", "./raftnode")...)
	for _, dir := range nestedModules(t) {
		lines = append(lines, goTool(t, filepath.Join(v.src, dir), append(list, "./...")...)...)
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(lines)) {
		if path, file, ok := strings.Cut(strings.TrimSpace(line), " "); ok && hasPromisedTypes(path) {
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

// apiBreaks returns the incompatible changes to promised names. apidiff compares a type of another
// package only by its name, so each package that has such a type is compared too.
func apiBreaks(before, after map[string]*types.Package) (breaks []string) {
	promised := promisedNames(before)
	for path, p := range before {
		name := strings.TrimPrefix(path, module+"/")
		if after[path] == nil {
			if !isInternal(path) && hasPromisedTypes(path) {
				breaks = append(breaks, name+": package removed")
			}
			continue
		}
		for _, c := range apidiff.Changes(p, after[path]).Changes {
			change := name + ": " + c.Message
			isVisible := isPromised(path) || promised[path+"."+firstName.FindString(c.Message)]
			if !c.Compatible && isVisible && !allowedChange.MatchString(change) {
				breaks = append(breaks, change)
			}
		}
	}
	slices.Sort(breaks)
	return breaks
}

// firstName finds T in a message about "T.Field" or "(*T).Method".
var firstName = regexp.MustCompile(`\w+`)

// promisedNames returns the full names of all that lookupclient and the packages below it export, of
// raftnode.Open, of the types that those expose, and of those types' constants.
func promisedNames(packages map[string]*types.Package) nameSet {
	promised := nameSet{}
	for path, p := range packages {
		for _, name := range p.Scope().Names() {
			isRoot := isPromised(path) || (path == module+"/raftnode" && name == "Open")
			if o := p.Scope().Lookup(name); isRoot && o.Exported() {
				promised.addExposed(o.Type())
				promised[fullName(o)] = true
			}
		}
	}
	for path, p := range packages {
		for _, name := range p.Scope().Names() {
			o := p.Scope().Lookup(name)
			_, isConstant := o.(*types.Const)
			if isConstant && !isInternal(path) && promised[o.Type().String()] {
				promised[fullName(o)] = true
			}
		}
	}
	return promised
}

// nameSet has import paths, each with a dot and a name.
type nameSet map[string]bool

func fullName(o types.Object) string { return o.Pkg().Path() + "." + o.Name() }

// addExposed adds the types that a user reaches from t.
func (s nameSet) addExposed(t types.Type) {
	addExported := func(o types.Object) {
		if o.Exported() {
			s.addExposed(o.Type())
		}
	}
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			s.addExposed(argument)
		}
		o := t.Obj()
		if o.Pkg() == nil || !hasPromisedTypes(o.Pkg().Path()) || s[fullName(o)] {
			return
		}
		s[fullName(o)] = true
		s.addExposed(t.Underlying())
		for m := range t.Methods() {
			addExported(m)
		}
	case *types.Struct:
		for f := range t.Fields() {
			addExported(f)
		}
	case *types.Interface:
		for m := range t.Methods() {
			addExported(m)
		}
	case *types.Signature:
		s.addExposed(t.Params())
		s.addExposed(t.Results())
	case *types.Tuple:
		for v := range t.Variables() {
			s.addExposed(v.Type())
		}
	case *types.Map:
		s.addExposed(t.Key())
		s.addExposed(t.Elem())
	case interface{ Elem() types.Type }: // pointer, slice, array or channel
		s.addExposed(t.Elem())
	}
}
