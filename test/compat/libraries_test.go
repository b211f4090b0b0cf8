package compat

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file runs the programs in testdata/libraries on each version of berth-state.
//
// A cart service prints {} once it has started, and exits at the end of its input. Each line of that input is a
// request, with an action, an item and the agent's headers. Its response has the items, or an error's name.

const (
	librariesDir = "testdata/libraries"
	python       = "/usr/bin/python3" // it has Debian's drivers
	// firstEpoch does not fit a JavaScript number.
	firstEpoch = 1<<53 + 1
)

var (
	nodePrograms   = []string{"carts.js", "ledger.js", "names.js"}
	pythonPrograms = []string{"carts.py", "ledger.py", "names.py"}
)

func checkLibraries(t *testing.T, release, tree *version) {
	before, after := installLibraries(t, release), installLibraries(t, tree)
	t.Run("types", func(t *testing.T) {
		after.checkTypes(t)
		if os.Getenv("TEST_LONG") != "" { // only a change of testdata can make this fail
			before.checkTypes(t)
		}
	})
	t.Run("names", func(t *testing.T) {
		for _, l := range []libraries{before, after} {
			output(t, l.command("node", "names.js"))
			output(t, l.command(python, "names.py"))
		}
	})
	server := startPostgres(t)
	t.Run("frozen", func(t *testing.T) { checkFrozenRows(t, server, after) })
	for name, order := range map[string][2]libraries{"upgrade": {before, after}, "rollback": {after, before}} {
		database := server.newDatabase(name)
		t.Run(name, func(t *testing.T) {
			// The first version creates the tables.
			firsts, seconds := order[0].startServices(t, database), order[1].startServices(t, database)
			for _, first := range firsts {
				checkActions(first)
				for _, second := range seconds {
					checkTurns(first, second)
				}
			}
			for _, s := range append(firsts, seconds...) {
				s.checkExit()
			}
		})
	}
}

// checkActions checks the result of each action, and that a failed one stores nothing.
func checkActions(s *cartService) {
	owner := cartOwner{s, s.name, firstEpoch}
	owner.want("get", "", "")
	owner.want("add", "tea", "tea")
	owner.want("add-together", "fig", "tea fig fig fig")
	owner.want("note", "gift", "gift")
	owner.want("refuse", "salt", "error: refusal")
	owner.want("overfill", "", "error: size")
	owner.want("omit-headers", "", "error: misuse")
	owner.want("fail", "", "error: state")
	owner.want("get", "", "tea fig fig fig")
	owner.want("delete", "", "")
	owner.want("get", "", "")
}

// checkTurns moves a key from a to b and back. Each must continue the other's row, and fence the other.
func checkTurns(a, b *cartService) {
	key := a.name + "%2F%C3%A4%20" + b.name // the agent encodes it, and the row has it decoded
	first := cartOwner{a, key, firstEpoch}
	first.want("add", "thé🍵", "thé🍵")
	first.want("note", "gift", "gift")

	second := cartOwner{b, key, firstEpoch + 1}
	second.want("get", "", "thé🍵")
	first.want("add", "late", "error: state") // a read is enough to fence it
	second.want("add", "fig", "thé🍵 fig")
	second.want("note", "wrap", "gift wrap")

	third := cartOwner{a, key, firstEpoch + 2}
	third.want("add", "nut", "thé🍵 fig nut")
	second.want("add", "late", "error: state")
	third.want("delete", "", "")
	second.want("get", "", "error: state") // the row has kept its epoch

	fourth := cartOwner{b, key, firstEpoch + 3}
	fourth.want("add", "jam", "jam")
	fourth.want("delete", "", "")
	cartOwner{a, key, firstEpoch + 4}.want("get", "", "")
}

// libraries is a directory with the programs, and one version of berth-state.
type libraries struct{ version, dir string }

func installLibraries(t *testing.T, v *version) libraries {
	l := libraries{v.name, t.TempDir()}
	for _, name := range slices.Concat(nodePrograms, pythonPrograms, []string{"package.json", "pyproject.toml"}) {
		must(t, os.WriteFile(filepath.Join(l.dir, name), read(t, filepath.Join(librariesDir, name)), 0o600))
	}
	must(t, os.CopyFS(filepath.Join(l.dir, "berth_state"), os.DirFS(filepath.Join(v.src, "state/python/berth_state"))))

	// A user gets only the files that npm packs.
	must(t, os.MkdirAll(filepath.Join(l.dir, "node_modules/berth-state"), 0o755))
	archive := strings.TrimSpace(string(output(t, l.command("npm", "pack", "--offline", filepath.Join(v.src, "state/node")))))
	output(t, l.command("tar", "-xzf", archive, "--strip-components=1", "-C", "node_modules/berth-state"))
	for _, name := range []string{"pg", "@types"} {
		installed := abs(t, filepath.Join(librariesDir, "node_modules", name))
		if _, err := os.Stat(installed); err != nil {
			t.Fatalf("%v; run `make compattools`", err)
		}
		must(t, os.Symlink(installed, filepath.Join(l.dir, "node_modules", name)))
	}
	return l
}

func (l libraries) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = l.dir, []string{"HOME=" + l.dir, "PATH=" + os.Getenv("PATH")}
	return cmd
}

func (l libraries) checkTypes(t *testing.T) {
	tsc := abs(t, filepath.Join(repository, ".ci/js/node_modules/.bin/tsc"))
	tscFlags := []string{"--noEmit", "--strict", "--checkJs", "--skipLibCheck", "--target", "es2026", "--module", "nodenext"}
	for _, cmd := range []*exec.Cmd{
		l.command(tsc, append(tscFlags, nodePrograms...)...),
		l.command(python, append([]string{"-m", "mypy"}, pythonPrograms...)...),
	} {
		if log, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("with %s: %v: %v\n%s", l.version, cmd, err, log)
		}
	}
}

// cartService is a process of one of the services.
type cartService struct {
	name, runtime string
	*process
}

func (l libraries) startServices(t *testing.T, database []string) (services []*cartService) {
	for name, cmd := range map[string]*exec.Cmd{
		"node":    l.command("node", "carts.js"),
		"threads": l.command(python, "carts.py", "threads"),
		"asyncio": l.command(python, "carts.py", "asyncio"),
	} {
		cmd.Env = append(cmd.Env, database...)
		s := &cartService{name + "-" + l.version, name, start(t, cmd)}
		s.next()
		services = append(services, s)
	}
	return services
}

// checkExit ends the service's input. The service closes no State, and must still exit without a warning.
func (s *cartService) checkExit() {
	must(s.t, s.stdin.(io.Closer).Close())
	if status, log := s.wait(), s.logTail(); status != 0 || log != "" {
		s.t.Errorf("%s: got exit status %d and the log %q, want 0 and none", s.name, status, log)
	}
}

// cartOwner is a service that owns a key under an epoch.
type cartOwner struct {
	*cartService
	key   string
	epoch uint64
}

func (o cartOwner) want(action, item, want string) {
	o.t.Helper()
	headers := map[string]string{"berth-identity": "cart/" + o.key, "berth-epoch": strconv.FormatUint(o.epoch, 10)}
	must(o.t, json.NewEncoder(o.stdin).Encode(map[string]any{"action": action, "item": item, "headers": headers}))
	var response struct {
		Items []string
		Error string
	}
	must(o.t, json.Unmarshal(o.next(), &response))
	got := strings.Join(response.Items, " ")
	if response.Error != "" {
		got = "error: " + response.Error
	}
	if got != want {
		o.t.Errorf("%s: %s %s for the key %s: got %.80q, want %q", o.name, action, item, o.key, got, want)
	}
}
