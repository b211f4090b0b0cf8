package proctree

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
)

// findProgram waits until a process of the tree runs the program, and returns it.
func findProgram(t *testing.T, tree *Tree, name string) (found Process) {
	t.Helper()
	await(t, name, func() bool {
		return slices.ContainsFunc(tree.List(), func(p Process) bool {
			found = p
			program, _ := os.ReadFile("/proc/" + strconv.Itoa(p.pid) + "/comm")
			return string(program) == name+"\n"
		})
	})
	return found
}

// berth can lose the processor between two signals. Many signals to a bystander stand for that pause.
func TestTermination_ReaderSeesNoEndOfInput(t *testing.T) {
	published := filepath.Join(t.TempDir(), "published")
	tree := startScript(t, `(trap '' TERM; exec tail -f /dev/null) & sleep 600 | wc -c >"$1"`, published)
	writer, reader, bystander := findProgram(t, tree, "sleep"), findProgram(t, tree, "wc"), findProgram(t, tree, "tail")

	list := slices.Concat([]Process{writer}, slices.Repeat([]Process{bystander}, 100_000), []Process{reader})
	NewTermination(list).SignalTogether(list)
	await(t, "the end of the pipeline", func() bool {
		tree.Reap()
		return tree.Exited
	})
	if got, err := os.ReadFile(published); len(got) > 0 || err != nil {
		t.Errorf("the reader has published %q, %v; want nothing", got, err)
	}
}
