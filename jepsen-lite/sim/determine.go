package sim

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/berth/berth/jepsen-lite/overlay"
)

// What the build has beside Go's own files and this package's.
var (
	//go:embed runtime.go.txt
	runtimeFile string
	//go:embed debug.go.txt
	debugFile string
	//go:embed seeded.go.txt
	seededFile string
)

// patches are the changes of Go 1.26 that take away all chance: their files are named from src/runtime. What is on the heap must be at the same
// place in each run, since maps of pointers are in the order of where those point.
var patches = []struct{ file, pattern, text string }{
	// What is random is random by a seed, from the beginning of the process on.
	{"rand.go", "\tglobalRand.state.Init(*seed)\n", "\t*seed = [32]byte{1}\n\tglobalRand.state.Init(*seed)\n"},
	{"rand.go", "func rand() uint64 {\n", "func rand() uint64 {\n\tif seededOn {\n\t\treturn seededRand()\n\t}\n"},
	{"../math/rand/rand.go", "func NewSource(seed int64) Source {\n", "func NewSource(seed int64) Source {\n\tseed = 1 // for those whose seed is the time\n"},
	// Which of the channels that are ready a select takes, and which of the timers that are due fires first.
	{"select.go", "j := cheaprandn(uint32(norder + 1))", "j := seededCheapn(uint32(norder + 1))"},
	{"time.go", "t.rand = cheaprand()", "t.rand = seededCheap()"},
	// Which type assertions get a place in a cache, which is an object on the heap. Chance here is that of the thread, and each lock
	// of the runtime that another thread waits for draws from it.
	{"iface.go", "cheaprand()&1023 != 0 {\n\t\t// Only bother updating the cache ~1 in 1000 times.\n\t\treturn tab\n\t}\n" +
		"\t// Load the current cache.\n\toldC := (*abi.TypeAssertCache)(atomic.Loadp(unsafe.Pointer(&s.Cache)))\n\n\tif cheaprand()&",
		"!seededTurn() {\n\t\treturn tab\n\t}\n" +
			"\toldC := (*abi.TypeAssertCache)(atomic.Loadp(unsafe.Pointer(&s.Cache)))\n\n\tif seededTurns>>10&"},
	{"iface.go", "cheaprand()&1023 != 0 {\n\t\t// Only bother updating the cache ~1 in 1000 times.\n\t\t// This ensures", "!seededTurn() {\n\t\t// This ensures"},
	{"iface.go", "oldC := (*abi.InterfaceSwitchCache)(atomic.Loadp(unsafe.Pointer(&s.Cache)))\n\n\tif cheaprand()&",
		"oldC := (*abi.InterfaceSwitchCache)(atomic.Loadp(unsafe.Pointer(&s.Cache)))\n\n\tif seededTurns>>10&"},
	// The goroutine that begins is not bound to its thread meanwhile: else it goes back and forth between threads, and how many there
	// are, each with its objects on the heap, is a matter of how fast they are.
	{"proc.go", "\tlockOSThread()\n\n\tif mp != &m0 {\n", "\tif mp != &m0 {\n"},
	{"proc.go", "\tneedUnlock := true\n", "\tneedUnlock := false\n"},
	{"proc.go", "\tneedUnlock = false\n\tunlockOSThread()\n", "\tneedUnlock = false\n"},
	// No goroutine is taken from its thread because it ran long by the true clock, and no mutex goes over to handing itself on. Not
	// before a run either: there would be another thread.
	{"chan.go", "func makechan(t *chantype, size int) *hchan {\n", "func makechan(t *chantype, size int) *hchan {\n\tseededYield()\n"},
	{"proc.go", "func retake(now int64) uint32 {\n", "func retake(now int64) uint32 {\n\tif true {\n\t\treturn 0\n\t}\n"},
	// Goroutines that are put aside run when the others are through, and not at every sixty-first switch: what the runtime does
	// beside the program would count as switches.
	{"proc.go", "if pp.schedtick%61 == 0 && ", "if !seededOn && pp.schedtick%61 == 0 && "},
	// Files are mapped one behind the other, from a fixed address on. Package unix has a map of their addresses: whether that has to grow depends on them.
	{"../syscall/syscall_linux.go", "func Syscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err Errno) {\n",
		"func Syscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err Errno) {\n\tif trap == SYS_MMAP && a1 == 0 {\n\t\ta1 = seededMapped\n\t\tseededMapped += a2&^0xffff + 0x10000\n\t}\n"},
	{"../syscall/syscall_linux.go", "func rawSyscallNoError(", "var seededMapped uintptr = 1 << 45\n\nfunc rawSyscallNoError("},
	// Goroutines can be made to pause before they take a mutex, and it is counted how many each has.
	{"runtime2.go", "\tvalgrindStackID uintptr\n", "\tvalgrindStackID uintptr\n\n\tseededHeld int32\n"},
	{"proc.go", "\tnewg.gopc = callerpc\n", "\tnewg.gopc = callerpc\n\tnewg.seededHeld = 0\n"}, // it may have been another goroutine's
	{"../sync/runtime.go", "func throw(string)\n", "func runtime_seededLock()\nfunc runtime_seededHold(more int32)\n\nfunc throw(string)\n"},
	{"../sync/mutex.go", "\tm.mu.Lock()\n", "\truntime_seededLock()\n\tm.mu.Lock()\n"},
	{"../sync/mutex.go", "\treturn m.mu.TryLock()\n", "\tif !m.mu.TryLock() {\n\t\treturn false\n\t}\n\truntime_seededHold(1)\n\treturn true\n"},
	{"../sync/mutex.go", "\tm.mu.Unlock()\n", "\tm.mu.Unlock()\n\truntime_seededHold(-1)\n"},
	{"../sync/rwmutex.go", "func (rw *RWMutex) RLock() {\n", "func (rw *RWMutex) RLock() {\n\truntime_seededLock()\n"},
	{"../sync/rwmutex.go", "\t\tif rw.readerCount.CompareAndSwap(c, c+1) {\n", "\t\tif rw.readerCount.CompareAndSwap(c, c+1) {\n\t\t\truntime_seededHold(1)\n"},
	{"../sync/rwmutex.go", "func (rw *RWMutex) RUnlock() {\n", "func (rw *RWMutex) RUnlock() {\n\tdefer runtime_seededHold(-1)\n"},
	{"sema.go", "func internal_sync_nanotime() int64 {\n", "func internal_sync_nanotime() int64 {\n\tif seededOn {\n\t\treturn 1\n\t}\n"},
	// Two that are here for speed: goroutines begin with 8 KiB of stack, which few outgrow, and the heap has large pages when there are some.
	{"stack.go", "var startingStackSize uint32 = fixedStack\n", "var startingStackSize uint32 = 4 * fixedStack\n"},
	{"mem_linux.go", "\tp, err := mmap(v, n, _PROT_READ|_PROT_WRITE, _MAP_ANON|_MAP_FIXED|_MAP_PRIVATE, -1, 0)\n\tif err == _ENOMEM {\n\t\tthrow(\"runtime: out of memory\")\n",
		"\tp, err := seededMap(v, n, vmaName)\n\tif err == _ENOMEM {\n\t\tthrow(\"runtime: out of memory\")\n"},
}

// Build builds this package's tests so that a seed decides everything: root is the directory of the module, and output the path of
// the program, which is started with Arguments. It fails with a *overlay.PatternError for another version of Go. ctx ends it.
func Build(ctx context.Context, root, output string) error {
	return BuildWith(ctx, root, output, overlay.Files{})
}

// BuildWith is Build of a module in which other files stand in the place of some. args are given to go test -c, which runs in root.
func BuildWith(ctx context.Context, root, output string, f overlay.Files, args ...string) error {
	if err := determine(&f, filepath.Join(root, "jepsen-lite", "sim")); err != nil {
		return err
	}
	// Go puts the heap anywhere, and maps whose keys are pointers are in the order of where these point to.
	env := []string{"GOEXPERIMENT=norandomizedheapbase64"}
	// Each seed copies the program: it does without what only a debugger reads.
	return f.Build(ctx, root, output, env, "test", slices.Concat([]string{"-c", "-ldflags=-w"}, args, []string{"./jepsen-lite/sim"})...)
}

// Arguments are those with which such a program runs one seed; drop has the numbers of the faults that are left out, with commas
// between them, and until is Plan.Until's. Others may give another trace: what is not on the heap any more, but kept for the next who
// wants it, differs. A seed that fails leaves its history and its servers' logs in the folder in which the program ends: see Outcome.Keep.
func Arguments(seed uint64, drop string, until time.Duration) []string {
	return []string{"-test.run", "^TestSeeds$", "-test.v", "-seeds", "1", "-first", strconv.FormatUint(seed, 10), "-drop", drop, "-until", until.String(), "-keep", "."}
}

// HistoryFile is the name of the file with the history of a seed.
func HistoryFile(seed uint64) string { return fmt.Sprint("seed-", seed, ".jsonl") }

// LogFile is the name of the file with the log of a server of a seed.
func LogFile(seed uint64, server string) string { return fmt.Sprint("seed-", seed, "-log.", server) }

// statusLacking is the exit status of such a program when it cannot begin to run a seed where it is.
const statusLacking = 3

// lacks are the words of the system, and of Go, for what a machine has run out of.
var lacks = []string{syscall.ENOSPC.Error(), syscall.EDQUOT.Error(), syscall.ENOMEM.Error(), "out of memory"}

// Lacking is what the machine lacked when such a program said out and ended with err; nil when it did not fail, or when that is not why. Then it is
// the seed that failed.
func Lacking(out string, err error) error {
	var exit *exec.ExitError
	if err == nil || !errors.As(err, &exit) {
		return err // it was not even started
	}
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return fmt.Errorf("somebody ended its process (%w), as the system does when there is no memory left", err)
	}
	for line := range strings.Lines(out) {
		if exit.ExitCode() == statusLacking || slices.ContainsFunc(lacks, func(words string) bool { return strings.Contains(line, words) }) {
			return errors.New(strings.TrimSpace(line))
		}
	}
	return nil
}

// determine adds the files and patches.
func determine(f *overlay.Files, dir string) error {
	runtime, err := overlay.Runtime()
	if err != nil {
		return err
	}
	for _, p := range patches {
		if err := f.Patch(filepath.Join(runtime, p.file), p.pattern, p.text); err != nil {
			return err
		}
	}
	return errors.Join(
		f.Add(filepath.Join(runtime, "seeded.go"), runtimeFile),
		f.Add(filepath.Join(runtime, "debug", "seeded.go"), debugFile),
		f.Add(filepath.Join(dir, "seeded.go"), seededFile))
}

// seeded has a seed decide, from now on, what chance decides otherwise; false gives that back to chance. It returns where the numbers
// of the seed have come to, which says how many were drawn. It is nil unless the build is one by Build.
var seeded func(on bool, seed uint64) (state uint64)

// setPauses has goroutines pause before they take a mutex, now and then, for as many nanoseconds as the function says that is given the name of
// the one that takes it; nil has nobody pause. It is nil itself unless the build is one by Build.
var setPauses func(pauses func(function string) int64)
