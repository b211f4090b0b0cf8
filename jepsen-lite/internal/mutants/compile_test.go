package mutants

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/overlay"
)

// Building all mutants takes many minutes. Type-checking each patched package against the export
// data of its imports finds the same errors in seconds.
func TestAll_Compile(t *testing.T) {
	if testing.Short() || runtime.GOOS != "linux" {
		t.Skip("type-checks every mutant, some of which patch files for Linux")
	}
	c := newTypeChecker(t)
	for _, m := range All() {
		if err := c.checkMutant(&m); err != nil {
			t.Errorf("%s: %v", m.Name, err)
		}
	}

	const file, text = "raftnode/lease/readlease.go", " && now < l.Expiry"
	for want, m := range map[string]Mutant{
		"undefined: later":  {patches: []patch{{file, text, " && later"}}},
		"mismatched types":  {patches: []patch{{file, text, ` && now < l.Expiry && index == "1"`}}},
		"and not used":      {patches: []patch{{file, "package lease\n", "package lease\nimport \"os\"\n"}}},
		"has no TestAbsent": {Package: "raftnode/lease", Test: "TestAbsent"},
	} {
		if err := c.checkMutant(&m); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("broken mutant: got %v, want an error with %q", err, want)
		}
	}
}

// listedPackage is a package as go list reports it.
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
	Deps                    []string
}

type typeChecker struct {
	root, raft    string // the directories of the two modules that mutants patch
	byDir, byPath map[string]*listedPackage
	positions     *token.FileSet
	compiled      types.Importer
}

func newTypeChecker(t *testing.T) *typeChecker {
	t.Helper()
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	raft, err := raftDir(root)
	if err != nil {
		t.Fatal(err)
	}
	list := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles,Deps", "./...")
	list.Dir, list.Stderr = root, os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	c := &typeChecker{root: root, raft: raft, byDir: map[string]*listedPackage{}, byPath: map[string]*listedPackage{}, positions: token.NewFileSet()}
	for d := json.NewDecoder(bytes.NewReader(out)); d.More(); {
		p := &listedPackage{}
		if err := d.Decode(p); err != nil {
			t.Fatal(err)
		}
		c.byDir[p.Dir], c.byPath[p.ImportPath] = p, p
	}
	c.compiled = importer.ForCompiler(c.positions, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(c.byPath[path].Export)
	})
	return c
}

// checkMutant applies the patches of m, type-checks each package that they touch, and checks that
// the test that must find m exists.
func (c *typeChecker) checkMutant(m *Mutant) error {
	tree := &patchedTree{checker: c, checked: map[string]*types.Package{}}
	for module, patches := range map[string][]patch{c.root: m.patches, c.raft: m.raft} {
		for _, p := range patches {
			path := filepath.Join(module, p.file)
			if err := tree.files.Patch(path, p.text, p.with); err != nil {
				return err
			}
			tree.patched = append(tree.patched, c.byDir[filepath.Dir(path)].ImportPath)
		}
	}
	for _, path := range tree.patched {
		if _, err := tree.Import(path); err != nil {
			return err
		}
	}
	if m.Test != "" {
		return c.findTest(m.Package, m.Test)
	}
	return nil
}

// patchedTree is a types.Importer for the packages of one mutant.
type patchedTree struct {
	checker *typeChecker
	files   overlay.Files
	patched []string // import paths
	checked map[string]*types.Package
}

// Import type-checks a package from source if it is patched or depends on one that is. Otherwise
// it reads the package's export data.
func (t *patchedTree) Import(path string) (*types.Package, error) {
	if done := t.checked[path]; done != nil {
		return done, nil
	}
	p := t.checker.byPath[path]
	if !slices.ContainsFunc(t.patched, func(q string) bool { return q == path || slices.Contains(p.Deps, q) }) {
		return t.checker.compiled.Import(path)
	}
	var parsed []*ast.File
	for _, name := range p.GoFiles {
		name = filepath.Join(p.Dir, name)
		var source any // if nil, the parser reads the file
		if text := t.files.Contents(name); text != "" {
			source = text
		}
		f, err := parser.ParseFile(t.checker.positions, name, source, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		parsed = append(parsed, f)
	}
	checked, err := (&types.Config{Importer: t}).Check(path, t.checker.positions, parsed, nil)
	t.checked[path] = checked
	return checked, err
}

func (c *typeChecker) findTest(pkg, name string) error {
	files, err := filepath.Glob(filepath.Join(c.root, pkg, "*_test.go")) // go list omits nested modules
	if err != nil {
		return err
	}
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil || bytes.Contains(source, []byte("\nfunc "+name+"(")) {
			return err
		}
	}
	return fmt.Errorf("package %s has no %s", pkg, name)
}
