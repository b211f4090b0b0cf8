package compat

import (
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
	gomodule "golang.org/x/mod/module"
)

// nestedModules returns the directories of the nested modules that users import.
func nestedModules(t *testing.T) []string { return strings.Fields(string(read(t, "modules.txt"))) }

// In this repository a nested module builds with the enclosing berth. Its users get the version
// that its go.mod requires instead, so it must build with that too.
func TestModules_BuildWithRequiredVersion(t *testing.T) {
	for _, dir := range nestedModules(t) {
		t.Run(dir, func(t *testing.T) {
			dir := filepath.Join(repository, dir)
			goMod := read(t, filepath.Join(dir, "go.mod"))
			src := sourceOf(t, requiredCommit(t, goMod))

			temp := t.TempDir()
			modFile := filepath.Join(temp, "go.mod")
			must(t, os.WriteFile(modFile, goMod, 0o600))
			must(t, os.WriteFile(filepath.Join(temp, "go.sum"), read(t, filepath.Join(dir, "go.sum")), 0o600))
			goTool(t, dir, "mod", "edit", "-replace", module+"="+src, modFile)
			if b, err := exec.Command("go", "-C", dir, "build", "-mod=mod", "-modfile", modFile, ".").CombinedOutput(); err != nil {
				t.Errorf("it does not build with the berth that it requires; commit, and run `make modules`: %v\n%s", err, b)
			}
		})
	}
}

// requiredCommit returns the commit of the version of berth that a go.mod requires. It fails the
// test if the go command could not resolve that version on the main branch.
func requiredCommit(t *testing.T, goMod []byte) string {
	file, err := modfile.Parse("go.mod", goMod, nil)
	must(t, err)
	for _, r := range file.Require {
		if r.Mod.Path != module {
			continue
		}
		revision, err := gomodule.PseudoVersionRev(r.Mod.Version)
		if err != nil {
			revision = r.Mod.Version // a tag
		}
		if exec.Command("git", "merge-base", "--is-ancestor", revision, "HEAD").Run() != nil {
			t.Fatalf("it requires berth %s, which is not in this branch's history; run `make modules`", r.Mod.Version)
		}
		return strings.TrimSpace(string(output(t, exec.Command("git", "rev-parse", revision+"^{commit}"))))
	}
	t.Fatal("it requires no version of berth; run `make modules`")
	return ""
}

// Users of a nested module get the berth that it requires, unless they select one themselves.
func TestModules_RequireLastRelease(t *testing.T) {
	release := lastRelease(t)
	for _, dir := range nestedModules(t) {
		required := requiredCommit(t, read(t, filepath.Join(repository, dir, "go.mod")))
		if exec.Command("git", "merge-base", "--is-ancestor", release.commit, required).Run() != nil {
			t.Errorf("%s requires commit %.12s, which lacks fixes of %s; run `make modules`", dir, required, release.name)
		}
	}
}

// A program may combine a released nested module with a newer berth. Its `go mod tidy` then fails unless
// berth still has every package that the module or its tests import, even an internal one.
func TestModules_ReleasedImportsExist(t *testing.T) {
	release := lastRelease(t)
	git := func(args ...string) []byte {
		return output(t, exec.Command("git", append([]string{"-C", repository}, args...)...))
	}
	checked := 0
	for _, dir := range nestedModules(t) {
		for file := range strings.FieldsSeq(string(git("ls-tree", "-r", "--name-only", release.commit, dir))) {
			if filepath.Ext(file) != ".go" {
				continue
			}
			source := git("show", release.commit+":"+file)
			parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.ImportsOnly)
			must(t, err)
			for _, spec := range parsed.Imports {
				name, isOurs := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module+"/")
				isInNestedModule := strings.HasPrefix(name+"/", dir+"/")
				if !isOurs || isInNestedModule {
					continue
				}
				checked++
				if files, _ := filepath.Glob(filepath.Join(repository, name, "*.go")); len(files) == 0 {
					t.Errorf("%s of %s imports %s, which no longer exists", file, release.name, name)
				}
			}
		}
	}
	if checked == 0 {
		t.Errorf("found no import of berth in the nested modules of %s", release.name)
	}
}

// memberlistProgram is no main package, because linking it would check nothing more.
const memberlistProgram = `package program

import (
	_ "github.com/hashicorp/memberlist"
	_ "github.com/berth/berth/lookupclient"
	_ "github.com/berth/berth/lookupclient/fence"
	_ "github.com/berth/berth/lookupclient/grpcroute"
	_ "github.com/berth/berth/lookupclient/httproute"
	_ "github.com/berth/berth/lookupclient/service"
	_ "github.com/berth/berth/lookupclient/sqlstate"
)
`

// serverSum matches the module and version of Raft or Bolt in a go.sum.
var serverSum = regexp.MustCompile(`(?m)^\S*(raft|bolt)\S* \S+`)

// memberlist and hashicorp/raft both depend on go-metrics, whose versions have different packages.
// So a client program must not get the server's modules, not even through berth's tests.
func TestModules_BuildWithMemberlist(t *testing.T) {
	for _, version := range []string{"v0.5.3", "v0.7.0"} {
		t.Run(version, func(t *testing.T) {
			dir := t.TempDir()
			must(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(memberlistProgram), 0o600))
			goTool(t, dir, "mod", "init", "example.com/program")
			goTool(t, dir, "mod", "edit", "-require", module+"@v0.0.0", "-replace", module+"="+abs(t, repository))
			goTool(t, dir, "get", "github.com/hashicorp/memberlist@"+version, ".")
			goTool(t, dir, "mod", "tidy")
			if lines := serverSum.FindAll(read(t, filepath.Join(dir, "go.sum")), -1); len(lines) > 0 {
				t.Errorf("go.sum has modules of the server: %s", lines)
			}
			goTool(t, dir, "build", ".")
		})
	}
}
