package architecture

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// interfacesFile declares the private names that each group of files in lookupclient may use of another.
const interfacesFile = "../../lookupclient/interfaces.txt"

// TestInterfaces checks that each group of files in package lookupclient uses only the declared
// interface of another. With -v, it prints the names in use.
func TestInterfaces(t *testing.T) {
	all := packages(t)
	client := all[slices.IndexFunc(all, func(p *goPackage) bool { return p.name() == "lookupclient" })]
	set, files := client.files(t)
	p := newGroupedPackage(t, set, importer.ForCompiler(set, "gc", exportData(t, client.Imports...)), files)

	for _, w := range sortedWalls(p.crossings) {
		t.Logf("%v: %d names: %s", w, len(p.crossings[w]), strings.Join(p.crossings[w].sorted(), " "))
	}
	text, err := os.ReadFile(interfacesFile)
	if err != nil {
		t.Fatal(err)
	}
	for _, violation := range p.violations(string(text)) {
		t.Errorf("%s: %s", interfacesFile, violation)
	}
}

// violations compares the names that cross each wall with the text of an interfacesFile.
func (p *groupedPackage) violations(text string) (found []string) {
	declared := p.parseInterfaces(text)
	for _, w := range sortedWalls(p.crossings) {
		for _, name := range p.crossings[w].sorted() {
			if !declared[w][name] {
				found = append(found, fmt.Sprintf("%v: %s is not declared", w, name))
			}
		}
	}
	for _, w := range sortedWalls(declared) {
		for _, name := range declared[w].sorted() {
			if !p.crossings[w][name] {
				found = append(found, fmt.Sprintf("%v: %s is declared, but not used", w, name))
			}
		}
	}
	return found
}

// parseInterfaces returns the declared names. The interfacesFile describes its own format.
func (p *groupedPackage) parseInterfaces(text string) map[wall]nameSet {
	declared := map[wall]nameSet{}
	var current wall
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 3 && words[1] == "uses" {
			current = wall{words[0], strings.TrimSuffix(words[2], ":")}
			continue
		}
		for _, word := range words {
			if declared[current] == nil {
				declared[current] = nameSet{}
			}
			for _, name := range p.expand(word) {
				declared[current][name] = true
			}
		}
	}
	return declared
}

// expand returns the private fields and methods of T for "T.*", and any other word as it is.
func (p *groupedPackage) expand(word string) (names []string) {
	if prefix, isPattern := strings.CutSuffix(word, "*"); isPattern && strings.HasSuffix(prefix, ".") {
		for _, name := range p.private {
			if strings.HasPrefix(name, prefix) {
				names = append(names, name)
			}
		}
	}
	if names == nil {
		return []string{word}
	}
	return names
}

func sortedWalls(walls map[wall]nameSet) []wall {
	return slices.SortedFunc(maps.Keys(walls), func(a, b wall) int { return strings.Compare(a.String(), b.String()) })
}

// packageOf type-checks a package that has the given source in each file.
func packageOf(t *testing.T, sources map[string]string) *groupedPackage {
	t.Helper()
	set := token.NewFileSet()
	var files []*ast.File
	for name, source := range sources {
		file, err := parser.ParseFile(set, name, "package x; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return newGroupedPackage(t, set, nil, files)
}

func TestInterfacesCanFail(t *testing.T) {
	p := packageOf(t, map[string]string{
		"activation.go": "type table struct{ size, held int }; func (table) stop() {}",
		"member.go":     "func leave(t table) int { t.stop(); return t.size }",
	})
	for text, want := range map[string]string{
		"member uses activation:\n table table.size # why\n table.stop": "",
		"member uses activation:\n table table.size":                    "member uses activation: table.stop is not declared",
		"member uses activation:\n table table.*":                       "member uses activation: table.held is declared, but not used",
		"member uses activation:\n table table.size table.stop gone.*":  "member uses activation: gone.* is declared, but not used",
		"member uses activation:\n table table.size\nstate uses activation:\n table.stop": "member uses activation: table.stop is not declared; " +
			"state uses activation: table.stop is declared, but not used",
	} {
		if got := strings.Join(p.violations(text), "; "); got != want {
			t.Errorf("violations(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestCrossings(t *testing.T) {
	for name, c := range map[string]struct{ activation, state, want string }{
		"public names": {
			activation: "type A struct{ N int }; func (A) Stop() {}",
			state:      "func f(a A) int { a.Stop(); return a.N }",
		},
		"constant, variable and function": {
			activation: "const c = 1; var v int; func g() int { return 0 }",
			state:      "var _ = c + v + g()",
			want:       "c g v",
		},
		"exported member of a private type": {
			activation: "type gate struct{ N int }; func Gate() gate { return gate{} }",
			state:      "var _ = Gate().N",
			want:       "gate.N",
		},
		"generic type": {
			activation: "type A[T any] struct{ n T }; func (A[T]) stop() {}",
			state:      "func f(a A[int]) int { a.stop(); return a.n }",
			want:       "A.n A.stop",
		},
		"nested struct": {
			activation: "type A struct{ gate struct{ n int } }",
			state:      "var _ = A{}.gate.n",
			want:       "A.gate A.gate.n",
		},
		"literal without keys": {
			activation: "type A struct{ m, n int }",
			state:      "var _ = A{1, 2}",
			want:       "A.m A.n",
		},
		"interface of the user": {
			activation: "type A struct{}; func (*A) stop() {}",
			state:      "type host interface{ stop() }; func f(h host) { h.stop() }",
			want:       "A.stop",
		},
	} {
		p := packageOf(t, map[string]string{"activation.go": c.activation, "state.go": c.state})
		if got := strings.Join(p.crossings[wall{"state", "activation"}].sorted(), " "); got != c.want {
			t.Errorf("%s: counted %q, want %q", name, got, c.want)
		}
	}
}
