package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

// TestNoForeignVariables checks that no package sets a variable of another package of berth. If an
// init function stores a function there, "go to definition" ends at the variable, and not at the code
// that runs. Pass a typed argument or an interface instead.
//
// The rule covers all functions and all types of variable, so that neither a helper of init nor a
// struct of functions escapes it. It also covers the nested modules, and ignores build tags.
func TestNoForeignVariables(t *testing.T) {
	checked := 0
	err := filepath.WalkDir("../..", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := entry.Name()
		isHidden := strings.HasPrefix(name, ".") && name != ".."
		if entry.IsDir() && (isHidden || name == "testdata" || name == "node_modules") {
			return filepath.SkipDir
		}
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return nil
		}
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		checked++
		for _, target := range foreignAssignments(set, file) {
			t.Errorf("%v sets %s, which belongs to another package", set.Position(target.Pos()), types.ExprString(target))
		}
		return nil
	})
	if err != nil || checked < 500 {
		t.Fatalf("checked %d files, want at least 500: %v", checked, err)
	}
}

// foreignAssignments returns the targets of the file's assignments that are in another package of berth.
func foreignAssignments(set *token.FileSet, file *ast.File) (found []ast.Expr) {
	// The type checker only has to tell an imported package from a local variable of the same name. It
	// can do that for a single file without its imports, so its errors are ignored.
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	config := types.Config{Error: func(error) {}}
	_, _ = config.Check("", set, []*ast.File{file}, info)

	for node := range ast.Preorder(file) {
		assignment, ok := node.(*ast.AssignStmt)
		if !ok {
			continue
		}
		for _, target := range assignment.Lhs {
			imported, ok := info.Uses[leftmostName(target)].(*types.PkgName)
			if ok && strings.HasPrefix(imported.Imported().Path(), module+"/") {
				found = append(found, target)
			}
		}
	}
	return found
}

// leftmostName returns a for an expression such as a.b[c].d, or nil if it does not begin with a name.
func leftmostName(expr ast.Expr) *ast.Ident {
	switch x := ast.Unparen(expr).(type) {
	case *ast.Ident:
		return x
	case *ast.SelectorExpr:
		return leftmostName(x.X)
	case *ast.IndexExpr:
		return leftmostName(x.X)
	case *ast.StarExpr:
		return leftmostName(x.X)
	}
	return nil
}

func TestNoForeignVariablesCanFail(t *testing.T) {
	for source, want := range map[string]int{
		"func init() { hook.F = f }":                                1,
		"func init() { hook.F, hook.G = f, f }":                     2,
		"func init() { hook.Table.F = f }":                          1,
		"func init() { hook.ByName[`f`] = f }":                      1,
		"func init() { install() }; func install() { hook.F = f }":  1,
		"var _ = func() bool { hook.F = f; return true }()":         1,
		"var own func(); func init() { own = hook.F }":              0,
		"func init() { var hook struct{ F func() }; hook.F = nil }": 0,
	} {
		set := token.NewFileSet()
		file, err := parser.ParseFile(set, "x.go", `package x; import "`+module+`/internal/hook"; `+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := foreignAssignments(set, file); len(got) != want {
			t.Errorf("%s: %d violations, want %d", source, len(got), want)
		}
	}
}
