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

	"github.com/berth/berth/jepsen-lite/internal/overlay"
)

// Source files that the build adds to runtime, runtime/debug and this package.
var (
	//go:embed runtime.go.txt
	runtimeFile string
	//go:embed debug.go.txt
	debugFile string
	//go:embed seeded.go.txt
	seededFile string
)

// patches make the Go 1.27 runtime deterministic. File names are relative to src/runtime. Heap
// addresses must be the same in every run too, because the iteration order of a map with pointer
// keys depends on them.
var patches = []struct{ file, pattern, text string }{
	// Seed all random number generators, from process start.
	{"rand.go", "\tglobalRand.state.Init(*seed)\n", "\t*seed = [32]byte{1}\n\tglobalRand.state.Init(*seed)\n"},
	{"rand.go", "func rand() uint64 {\n", "func rand() uint64 {\n\tif seededOn {\n\t\treturn seededRand()\n\t}\n"},
	{"../math/rand/rand.go", "func NewSource(seed int64) Source {\n",
		"func NewSource(seed int64) Source {\n\tseed = 1 // callers may seed with the time\n"},
	// Seed the choice among the ready cases of a select, and the order of simultaneous timers.
	{"select.go", "j := cheaprandn(uint32(norder + 1))", "j := seededCheapn(uint32(norder + 1))"},
	{"time.go", "t.rand = cheaprand()", "t.rand = seededCheap()"},
	// Make type assertion caches, which are heap objects, fill at fixed intervals. The original
	// uses a per-thread generator, which also advances whenever a runtime lock is contended.
	{"iface.go", "cheaprand()&1023 != 0 {\n\t\t// Only bother updating the cache ~1 in 1000 times.\n\t\treturn tab\n\t}\n" +
		"\t// Load the current cache.\n\toldC := (*abi.TypeAssertCache)(atomic.Loadp(unsafe.Pointer(&s.Cache)))\n\n\tif cheaprand()&",
		"!seededTurn() {\n\t\treturn tab\n\t}\n" +
			"\toldC := (*abi.TypeAssertCache)(atomic.Loadp(unsafe.Pointer(&s.Cache)))\n\n\tif seededTurns>>10&"},
	{"iface.go", "cheaprand()&1023 != 0 {\n\t\t// Only bother updating the cache ~1 in 1000 times.\n\t\t// This ensures",
		"!seededTurn() {\n\t\t// This ensures"},
	{"iface.go", "oldC := (*abi.InterfaceSwitchCache)(atomic.Loadp(unsafe.Pointer(&s.Cache)))\n\n\tif cheaprand()&",
		"oldC := (*abi.InterfaceSwitchCache)(atomic.Loadp(unsafe.Pointer(&s.Cache)))\n\n\tif seededTurns>>10&"},
	// Do not lock the main goroutine to its thread during initialization. Otherwise execution
	// switches between threads, and the number of threads, each with its heap objects, depends on
	// timing.
	{"proc.go", "\tlockOSThread()\n\n\tif mp != &m0 {\n", "\tif mp != &m0 {\n"},
	{"proc.go", "\tneedUnlock := true\n", "\tneedUnlock := false\n"},
	{"proc.go", "\tneedUnlock = false\n\tunlockOSThread()\n", "\tneedUnlock = false\n"},
	// Disable time-based preemption and the starvation mode of mutexes. Preemption is off before a
	// run too, because it would start another thread.
	{"chan.go", "func makechan(t *chantype, size int) *hchan {\n", "func makechan(t *chantype, size int) *hchan {\n\tseededYield()\n"},
	{"proc.go", "func retake(now int64) uint32 {\n", "func retake(now int64) uint32 {\n\tif true {\n\t\treturn 0\n\t}\n"},
	// Poll the global run queue only when the local one is empty, instead of every 61st tick. The
	// runtime's background work would affect the tick count.
	{"proc.go", "if pp.schedtick%61 == 0 && ", "if !seededOn && pp.schedtick%61 == 0 && "},
	// Map files consecutively from a fixed address. Package unix keeps a map of these addresses,
	// and when that map grows depends on their values.
	{"../syscall/syscall_linux.go", "func Syscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err Errno) {\n",
		"func Syscall6(trap, a1, a2, a3, a4, a5, a6 uintptr) (r1, r2 uintptr, err Errno) {\n" +
			"\tif trap == SYS_MMAP && a1 == 0 {\n\t\ta1 = seededMapped\n\t\tseededMapped += a2&^0xffff + 0x10000\n\t}\n"},
	{"../syscall/syscall_linux.go", "func rawSyscallNoError(", "var seededMapped uintptr = 1 << 45\n\nfunc rawSyscallNoError("},
	// Allow pausing a goroutine before it locks a mutex, and count the mutexes that each goroutine
	// holds.
	{"runtime2.go", "\tvalgrindStackID uintptr\n", "\tvalgrindStackID uintptr\n\n\tseededHeld int32\n"},
	{"proc.go", "\tnewg.gopc = callerpc\n", "\tnewg.gopc = callerpc\n\tnewg.seededHeld = 0\n"}, // newg may be reused
	{"../sync/runtime.go", "func throw(string)\n",
		"func runtime_seededLock()\nfunc runtime_seededHold(more int32)\n\nfunc throw(string)\n"},
	{"../sync/mutex.go", "\tm.mu.Lock()\n", "\truntime_seededLock()\n\tm.mu.Lock()\n"},
	{"../sync/mutex.go", "\treturn m.mu.TryLock()\n",
		"\tif !m.mu.TryLock() {\n\t\treturn false\n\t}\n\truntime_seededHold(1)\n\treturn true\n"},
	{"../sync/mutex.go", "\tm.mu.Unlock()\n", "\tm.mu.Unlock()\n\truntime_seededHold(-1)\n"},
	{"../sync/rwmutex.go", "func (rw *RWMutex) RLock() {\n", "func (rw *RWMutex) RLock() {\n\truntime_seededLock()\n"},
	{"../sync/rwmutex.go", "\t\tif rw.readerCount.CompareAndSwap(c, c+1) {\n",
		"\t\tif rw.readerCount.CompareAndSwap(c, c+1) {\n\t\t\truntime_seededHold(1)\n"},
	{"../sync/rwmutex.go", "func (rw *RWMutex) RUnlock() {\n", "func (rw *RWMutex) RUnlock() {\n\tdefer runtime_seededHold(-1)\n"},
	{"sema.go", "func internal_sync_nanotime() int64 {\n", "func internal_sync_nanotime() int64 {\n\tif seededOn {\n\t\treturn 1\n\t}\n"},
	// Two patches for speed: start goroutines with 8 KiB stacks, which few outgrow, and back the
	// heap with huge pages if there are any.
	{"stack.go", "var startingStackSize uint32 = fixedStack\n", "var startingStackSize uint32 = 4 * fixedStack\n"},
	{"mem_linux.go", "\tp, err := mmap(v, n, _PROT_READ|_PROT_WRITE, _MAP_ANON|_MAP_FIXED|_MAP_PRIVATE, -1, 0)\n" +
		"\tif err == _ENOMEM {\n\t\tthrow(\"runtime: out of memory\")\n",
		"\tp, err := seededMap(v, n, vmaName)\n\tif err == _ENOMEM {\n\t\tthrow(\"runtime: out of memory\")\n"},
}

// Build builds a deterministic test binary of this package, in which a seed determines the whole
// run. root is the module's directory and output is the path of the binary, which must be run with
// [Arguments]. Build returns an [*overlay.PatternError] for an unsupported Go version. Canceling
// ctx stops the build.
func Build(ctx context.Context, root, output string) error {
	return BuildWith(ctx, root, output, overlay.Files{})
}

// BuildWith is like [Build], but also applies the overlay f and passes args to go test -c, which
// runs in root.
func BuildWith(ctx context.Context, root, output string, f overlay.Files, args ...string) error {
	if err := addDeterminism(&f, filepath.Join(root, "jepsen-lite", "internal", "sim")); err != nil {
		return err
	}
	// Go randomizes the heap's base address, which changes the order of maps with pointer keys.
	env := []string{"GOEXPERIMENT=norandomizedheapbase64"}
	// Every seed copies the binary, so leave out the debug information.
	return f.Build(ctx, root, output, env, "test", slices.Concat([]string{"-c", "-ldflags=-w"}, args, []string{"./jepsen-lite/internal/sim"})...)
}

// Arguments returns the command line with which a binary from [Build] runs one seed. drop is a
// comma-separated list of the indexes of faults to omit, and until is passed to [Plan.Until]. Other
// arguments can produce a different trace, because they change the allocator's free lists. A
// failing seed leaves its history and server logs in the binary's working directory; see
// [Outcome.Keep].
func Arguments(seed uint64, drop string, until time.Duration) []string {
	return []string{
		"-test.run", "^TestSeeds$", "-test.v",
		"-seeds", "1", "-first", strconv.FormatUint(seed, 10), "-drop", drop, "-until", until.String(), "-keep", ".",
	}
}

// HistoryFile returns the name of a seed's history file.
func HistoryFile(seed uint64) string { return fmt.Sprint("seed-", seed, ".jsonl") }

// LogFile returns the name of the file that holds a server's Raft log for a seed.
func LogFile(seed uint64, server string) string { return fmt.Sprint("seed-", seed, "-log.", server) }

// exitCannotRun is the exit status of the binary if it cannot set up the environment for a seed.
const exitCannotRun = 3

// exhaustionErrors are the messages with which the system and Go report a lack of space or memory.
var exhaustionErrors = []string{syscall.ENOSPC.Error(), syscall.EDQUOT.Error(), syscall.ENOMEM.Error(), "out of memory"}

// MachineError distinguishes a failure of the machine from a failing seed, given the output and the
// error of a binary from [Build]. It returns what the machine lacked, or nil if the seed passed or
// failed on its own.
func MachineError(out string, err error) error {
	exit, hasExited := errors.AsType[*exec.ExitError](err)
	if !hasExited {
		return err // nil, or the process did not start
	}
	if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return fmt.Errorf("its process was killed (%w), possibly because the system ran out of memory", err)
	}
	for line := range strings.Lines(out) {
		inLine := func(words string) bool { return strings.Contains(line, words) }
		if exit.ExitCode() == exitCannotRun || slices.ContainsFunc(exhaustionErrors, inLine) {
			return errors.New(strings.TrimSpace(line))
		}
	}
	return nil
}

// addDeterminism adds the runtime patches and extra files to f.
func addDeterminism(f *overlay.Files, dir string) error {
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

// seeded switches the runtime to random numbers derived from seed, or back if on is false. It
// returns the generator's previous state, which reflects how many numbers were drawn. It is nil
// unless the binary was built by Build.
var seeded func(on bool, seed uint64) (state uint64)

// setPauses makes goroutines occasionally pause before they lock a mutex. pauses gets the name of
// the locking function and returns the delay in nanoseconds; nil disables pausing. setPauses is nil
// unless the binary was built by Build.
var setPauses func(pauses func(function string) int64)
