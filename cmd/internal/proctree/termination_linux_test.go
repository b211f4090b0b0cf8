package proctree

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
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
	for name, order := range map[string][2]string{"writer first": {"sleep", "wc"}, "reader first": {"wc", "sleep"}} {
		t.Run(name, func(t *testing.T) {
			published := filepath.Join(t.TempDir(), "published")
			tree := startScript(t, `(trap '' TERM; exec tail -f /dev/null) & sleep 600 | wc -c >"$1"`, published)
			list := slices.Repeat([]Process{findProgram(t, tree, "tail")}, 5_000)
			list[0], list[len(list)-1] = findProgram(t, tree, order[0]), findProgram(t, tree, order[1])

			NewTermination(list).SignalTogether(list)
			awaitExit(t, tree, 128+int(syscall.SIGTERM))
			if got, err := os.ReadFile(published); len(got) > 0 || err != nil {
				t.Errorf("the reader has published %q, %v; want nothing", got, err)
			}
		})
	}
}

// threadsProgram exits with status 0 if its main thread handles SIGTERM, and with 1 if another does.
// With an argument, its main thread blocks that signal.
const threadsProgram = `
#include <pthread.h>
#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

static __thread int status = 1;
static void handle(int sig) { _exit(status); }
static void *idle(void *arg) { for (;;) pause(); }

int main(int argc, char **argv) {
	status = 0;
	signal(SIGTERM, handle);
	pthread_t thread;
	for (int i = 0; i < 16; i++) pthread_create(&thread, NULL, idle, NULL);
	sigset_t blocked;
	sigemptyset(&blocked);
	if (argc > 1) sigaddset(&blocked, SIGTERM);
	pthread_sigmask(SIG_BLOCK, &blocked, NULL);
	prctl(PR_SET_NAME, "ready");
	idle(NULL);
}
`

// Python runs a handler only on its main thread, which sleeps on if another thread takes the signal.
func TestTermination_SuspensionChangesNoThread(t *testing.T) {
	program := filepath.Join(t.TempDir(), "threads")
	compile := exec.Command("cc", "-pthread", "-o", program, "-x", "c", "-")
	compile.Stdin = strings.NewReader(threadsProgram)
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("cc: %v\n%s", err, out)
	}
	together := func(_ *testing.T, _ *Tree, list []Process) { NewTermination(list).SignalTogether(list) }
	suspendedEarlier := func(t *testing.T, tree *Tree, list []Process) {
		SignalAll(list, syscall.SIGSTOP)
		await(t, "the suspension", func() bool {
			list[0] = findProgram(t, tree, "ready")
			return list[0].Idle
		})
		NewTermination(list).Signal(list)
	}
	for name, test := range map[string]struct {
		script    string
		terminate func(*testing.T, *Tree, []Process)
		want      int
	}{
		"together":                  {`exec "$1"`, together, 0},
		"suspended earlier":         {`exec "$1"`, suspendedEarlier, 0},
		"the main thread blocks it": {`exec "$1" block`, together, 1},
	} {
		for range 5 { // the main thread can also get it by chance
			t.Run(name, func(t *testing.T) {
				tree := startScript(t, test.script, program)
				test.terminate(t, tree, []Process{findProgram(t, tree, "ready")})
				awaitExit(t, tree, test.want)
			})
		}
	}
}
