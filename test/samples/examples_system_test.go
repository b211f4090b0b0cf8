//go:build system && linux

package samples

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/doc"
	"go/format"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// example is one of go doc, as the program that pkg.go.dev shows.
type example struct {
	*doc.Example
	dir string // of its package, within the repository
}

func findExamples(l *proctest.Lab, positions *token.FileSet) (examples []example) {
	files, err := exec.Command("git", "-C", proctest.RepoPath("."), "grep", "-l", "^func Example", "--", "*_test.go").Output()
	l.Must(err)
	for name := range strings.FieldsSeq(string(files)) {
		file, err := parser.ParseFile(positions, proctest.RepoPath(name), nil, parser.ParseComments)
		l.Must(err)
		for _, e := range doc.Examples(file) {
			if e.Play == nil {
				l.T.Fatalf("Example%s in %s needs code from another file", e.Name, name)
			}
			examples = append(examples, example{e, filepath.Dir(name)})
		}
	}
	return examples
}

// asPackage returns the source of an example's program, with a function Main in place of main.
func (e example) asPackage(l *proctest.Lab, positions *token.FileSet) string {
	e.Play.Name = ast.NewIdent("example")
	var source bytes.Buffer
	l.Must(format.Node(&source, positions, e.Play))
	return strings.Replace(source.String(), "\nfunc main()", "\nfunc Main()", 1)
}

const dispatcher = `package main

import (
	"os"

	_ "modernc.org/sqlite"
%s)

func main() {
	map[string]func(){%s}[os.Args[1]]()
}
`

// buildCopies builds the examples in another module, as one program that takes an example's number.
func buildCopies(l *proctest.Lab, positions *token.FileSet, examples []example) (program string) {
	write := func(name, text string) {
		path := l.Path(filepath.Join("app", name))
		l.Must(os.MkdirAll(filepath.Dir(path), 0o700))
		l.Must(os.WriteFile(path, []byte(text), 0o600))
	}
	var imports, mains string
	for i, e := range examples {
		write(fmt.Sprintf("e%d/example.go", i), e.asPackage(l, positions))
		imports += fmt.Sprintf("\te%d \"example.com/app/e%[1]d\"\n", i)
		mains += fmt.Sprintf(`"%d": e%[1]d.Main, `, i)
	}
	write("main.go", fmt.Sprintf(dispatcher, imports, mains))
	write("go.mod", "module example.com/app\n\ngo 1.27.0\n")
	quickstart := proctest.RepoPath("examples/quickstart") // which requires the driver
	write("go.work", fmt.Sprintf("go 1.27.0\n\nuse (\n\t.\n\t%q\n\t%q\n)\n", proctest.RepoPath("."), quickstart))
	sums, err := os.ReadFile(filepath.Join(quickstart, "go.work.sum"))
	l.Must(err)
	write("go.work.sum", string(sums))

	program = l.Path("copies")
	if out, err := exec.Command("go", "-C", l.Path("app"), "build", "-o", program, ".").CombinedOutput(); err != nil {
		l.T.Fatalf("the copies do not compile: %v\n%s", err, out)
	}
	return program
}

// startDev starts berth dev with its sample members, and returns the servers' addresses.
func startDev(l *proctest.Lab) string {
	berth, dir := proctest.Binary(l.T), "--data-dir="+l.Path("dev")
	l.T.Cleanup(func() { _ = exec.Command(berth, "dev", "stop", dir).Run() })
	table, err := exec.Command(berth, "dev", "--detach", "--port=0", dir).Output()
	l.Must(err)
	var servers []string
	for line := range strings.Lines(string(table)) {
		if row := strings.Fields(line); len(row) > 3 && strings.HasPrefix(row[0], "s") {
			servers = append(servers, row[3])
		}
	}
	if len(servers) != 3 {
		l.T.Fatalf("got the servers %q, want three", servers)
	}
	return strings.Join(servers, ",")
}

func TestExamples_RunWhenCopied(t *testing.T) {
	l, positions := proctest.New(t), token.NewFileSet()
	examples := findExamples(l, positions)
	if len(examples) < 20 {
		t.Fatalf("got %d examples, want at least 20", len(examples))
	}
	program := buildCopies(l, positions, examples)
	servers := startDev(l)
	for i, e := range examples {
		t.Run(e.dir+"/"+e.Name, func(t *testing.T) {
			run := exec.Command(program, fmt.Sprint(i))
			run.Dir, run.Env = t.TempDir(), append(os.Environ(), "BERTH_SERVER="+servers)
			if e.dir == "snapshot" { // it reads a saved file instead of a cluster
				run.Dir = proctest.RepoPath(e.dir)
			}
			var stderr strings.Builder
			run.Stderr = &stderr
			got, err := run.Output()
			if err != nil || strings.TrimSpace(string(got)) != strings.TrimSpace(e.Output) {
				t.Errorf("got %v and:\n%s%s\nwant:\n%s", err, got, &stderr, e.Output)
			}
		})
	}
}
