package bench

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// version is the servers, the agents and the libraries of one commit. The services always come from the working tree.
type version struct {
	name     string
	source   string // the root of its repository
	berth    string // the path of its program
	services string // the directory with counters.js and counters.py
}

func current(b *testing.B) version {
	return version{
		name: "current", source: proctest.RepoPath("."), berth: proctest.Binary(b),
		services: proctest.RepoPath("test/database/state/bench"),
	}
}

func lastRelease(b *testing.B) version {
	l := proctest.New(b)
	v := version{name: "released", source: output(b, ".ci/scripts/earlier-source"), services: l.Dir}
	v.berth = build(b, "berth-released", v.source, "./cmd/berth")

	// Node.js looks for packages beside a program, so the services are copies with packages of their own.
	for _, name := range []string{"counters.js", "counters.py"} {
		text, err := os.ReadFile(proctest.RepoPath("test/database/state/bench/" + name))
		l.Must(err)
		l.Must(os.WriteFile(l.Path(name), text, 0o600))
	}
	l.Must(os.WriteFile(l.Path("package.json"), []byte(`{"type": "module"}`), 0o600))
	l.Must(os.Mkdir(l.Path("node_modules"), 0o700))
	l.Must(os.Symlink(filepath.Join(v.source, "state/node"), l.Path("node_modules/berth-state")))
	for _, name := range []string{"express", "pg"} {
		l.Must(os.Symlink(proctest.RepoPath("test/database/state/node_modules/"+name), l.Path("node_modules/"+name)))
	}
	return v
}

// build builds a package or a file with the dependencies of a module, and returns the path of the program.
func build(b *testing.B, name, module, target string) string {
	path := proctest.RepoPath(".ci/cache/bench/" + name)
	output(b, "go", "-C", module, "build", "-buildvcs=false", "-o", path, target)
	return path
}

// output runs a command in the root of the repository.
func output(b *testing.B, args ...string) string {
	cmd := exec.Command(args[0], args[1:]...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = proctest.RepoPath("."), &stderr
	out, err := cmd.Output()
	if err != nil {
		b.Fatalf("%q: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
