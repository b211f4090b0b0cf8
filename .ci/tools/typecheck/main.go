// Typecheck reports the type errors in packages and their tests, for the system that GOOS names. It
// reads the source of all dependencies and compiles nothing. go vet would first compile them for that
// system, which takes minutes on a new machine.
//
//	GOOS=darwin typecheck -tags system ./...
package main

import (
	"errors"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	tags := flag.String("tags", "", "build tags, separated by commas")
	tests := flag.Bool("tests", true, "also check the tests")
	flag.Parse()
	dir, err := os.Getwd()
	if err != nil {
		log.Fatal(err)
	}
	config := packages.Config{Dir: dir, Tests: *tests, BuildFlags: []string{"-tags=" + *tags}}
	if err := check(config, flag.Args()...); err != nil {
		log.Fatal(err)
	}
}

// check returns the errors of the packages that match the patterns.
func check(config packages.Config, patterns ...string) error {
	config.Mode = packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedSyntax
	config.ParseFile = func(set *token.FileSet, path string, source []byte) (*ast.File, error) {
		file, err := parser.ParseFile(set, path, source, parser.SkipObjectResolution)
		isGenerated := !strings.HasSuffix(path, ".go") // such as a test's main function, which is in Go's cache
		isDependency := !isGenerated && !strings.HasPrefix(path, config.Dir+string(os.PathSeparator))
		if err == nil && isDependency {
			dropBodies(file)
		}
		return file, err
	}
	// Only the matching packages count. A dependency without its function bodies has errors of its
	// own, such as unused imports.
	matches, err := packages.Load(&config, patterns...)
	for _, p := range matches {
		for _, problem := range p.Errors {
			err = errors.Join(err, problem)
		}
	}
	if err == nil && len(matches) == 0 {
		return errors.New("no package matches")
	}
	return err
}

// dropBodies removes the bodies of a dependency's functions. Checking those would take most of the time.
func dropBodies(file *ast.File) {
	for _, declaration := range file.Decls {
		if function, ok := declaration.(*ast.FuncDecl); ok {
			function.Body = nil
		}
	}
}
