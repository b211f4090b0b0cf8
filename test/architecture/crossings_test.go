package architecture

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// This file finds the private names that each group of files in package lookupclient uses of another
// group. interfaces_test.go has the rules for them.

// groupOf returns the group of a file. Files without a group's prefix, such as errors.go, belong to
// the client, so no declaration is outside all groups.
func groupOf(file string) string {
	for _, group := range []string{"member", "activation", "state", "conn"} {
		if strings.HasPrefix(filepath.Base(file), group) {
			return group
		}
	}
	return "client"
}

// wall is one direction between two groups: the files of user refer to names that provider declares.
type wall struct{ user, provider string }

func (w wall) String() string { return w.user + " uses " + w.provider }

// nameSet is a set of names in the form "function" or "type.member".
type nameSet map[string]bool

func (s nameSet) sorted() []string { return slices.Sorted(maps.Keys(s)) }

// groupedPackage is a type-checked package whose files are in groups.
type groupedPackage struct {
	set   *token.FileSet
	files []*ast.File
	pkg   *types.Package
	info  *types.Info
	// private has the names that other packages cannot use. They include the exported fields and
	// methods of unexported types.
	private map[types.Object]string
	// crossings has the private names that cross each wall.
	crossings map[wall]nameSet
}

func newGroupedPackage(t *testing.T, set *token.FileSet, from types.Importer, files []*ast.File) *groupedPackage {
	t.Helper()
	p := &groupedPackage{set: set, files: files, private: map[types.Object]string{}, crossings: map[wall]nameSet{}}
	p.info = &types.Info{
		Defs:  map[*ast.Ident]types.Object{},
		Uses:  map[*ast.Ident]types.Object{},
		Types: map[ast.Expr]types.TypeAndValue{},
	}
	var err error
	if p.pkg, err = (&types.Config{Importer: from}).Check("lookupclient", set, files, p.info); err != nil {
		t.Fatal(err)
	}
	p.findPrivateNames()
	for _, file := range files {
		for _, object := range p.usedIn(file) {
			p.addCrossing(wall{p.groupAt(file), p.groupAt(object)}, object)
			for _, method := range p.implementations(object) {
				p.addCrossing(wall{p.groupAt(file), p.groupAt(method)}, method)
			}
		}
	}
	return p
}

func (p *groupedPackage) groupAt(x interface{ Pos() token.Pos }) string {
	return groupOf(p.set.Position(x.Pos()).Filename)
}

func (p *groupedPackage) addCrossing(w wall, object types.Object) {
	name, isPrivate := p.private[object]
	if !isPrivate || w.user == w.provider {
		return
	}
	if p.crossings[w] == nil {
		p.crossings[w] = nameSet{}
	}
	p.crossings[w][name] = true
}

func (p *groupedPackage) findPrivateNames() {
	for _, name := range p.pkg.Scope().Names() {
		object := p.pkg.Scope().Lookup(name)
		if !object.Exported() {
			p.private[object] = name
		}
		_, isType := object.(*types.TypeName)
		named, isNamed := object.Type().(*types.Named)
		switch {
		case isType && isNamed:
			for method := range named.Methods() {
				p.addMember(name, object.Exported(), method)
			}
			p.addMembers(name, object.Exported(), named.Underlying())
		default:
			p.addMembers(name, object.Exported(), types.Unalias(object.Type()))
		}
	}
}

// addMembers records the fields of a struct literal type, or the methods of an interface literal type.
func (p *groupedPackage) addMembers(owner string, isPublic bool, of types.Type) {
	switch x := of.(type) {
	case *types.Struct:
		for field := range x.Fields() {
			p.addMember(owner, isPublic, field)
			p.addMembers(owner+"."+field.Name(), isPublic && field.Exported(), field.Type())
		}
	case *types.Interface:
		for method := range x.ExplicitMethods() {
			p.addMember(owner, isPublic, method)
		}
	}
}

func (p *groupedPackage) addMember(owner string, ownerIsPublic bool, member types.Object) {
	isPublic := ownerIsPublic && member.Exported()
	if !isPublic && member.Pkg() == p.pkg {
		p.private[member] = owner + "." + member.Name()
	}
}

// usedIn returns the package's objects to which the code under root refers. A struct literal without
// keys refers to all fields.
func (p *groupedPackage) usedIn(root ast.Node) (used []types.Object) {
	for node := range ast.Preorder(root) {
		switch x := node.(type) {
		case *ast.Ident:
			used = append(used, p.info.Uses[x])
		case *ast.CompositeLit:
			fields, isStruct := p.info.TypeOf(x).Underlying().(*types.Struct)
			if !isStruct || len(x.Elts) == 0 {
				continue
			}
			if _, hasKeys := x.Elts[0].(*ast.KeyValueExpr); !hasKeys {
				for field := range fields.Fields() {
					used = append(used, field)
				}
			}
		}
	}
	used = slices.DeleteFunc(used, func(object types.Object) bool { return object == nil || object.Pkg() != p.pkg })
	for i, object := range used {
		used[i] = origin(object)
	}
	return used
}

// origin returns the declared field or method for that of an instantiated generic type.
func origin(object types.Object) types.Object {
	switch x := object.(type) {
	case *types.Var:
		return x.Origin()
	case *types.Func:
		return x.Origin()
	}
	return object
}

// implementations returns the package's methods that a call of object can run, if object is a method
// of an interface. So an interface in the caller's own group hides no name.
func (p *groupedPackage) implementations(object types.Object) (methods []types.Object) {
	function, ok := object.(*types.Func)
	if !ok || function.Signature().Recv() == nil {
		return nil
	}
	wanted, ok := function.Signature().Recv().Type().Underlying().(*types.Interface)
	if !ok {
		return nil
	}
	for _, name := range p.pkg.Scope().Names() {
		candidate, ok := p.pkg.Scope().Lookup(name).(*types.TypeName)
		if !ok || types.IsInterface(candidate.Type()) {
			continue
		}
		if mayImplement(candidate.Type(), wanted) {
			method, _, _ := types.LookupFieldOrMethod(candidate.Type(), true, p.pkg, function.Name())
			methods = append(methods, origin(method))
		}
	}
	return methods
}

// mayImplement reports whether a pointer to candidate implements an interface. The signatures of a
// generic type depend on its type arguments, so only the names of its methods are compared.
func mayImplement(candidate types.Type, wanted *types.Interface) bool {
	named, ok := candidate.(*types.Named)
	if !ok || named.TypeParams().Len() == 0 {
		return types.Implements(types.NewPointer(candidate), wanted)
	}
	for method := range wanted.Methods() {
		found, _, _ := types.LookupFieldOrMethod(candidate, true, method.Pkg(), method.Name())
		if _, isMethod := found.(*types.Func); !isMethod {
			return false
		}
	}
	return true
}
