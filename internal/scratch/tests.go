package scratch

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"runtime/debug"
)

// minFreeBytes is the tmpfs space that two test or simulation binaries use concurrently.
const minFreeBytes = 2 << 30

// Tests calls m.Run from a TestMain and returns the exit status. If possible, it puts TMPDIR in
// memory, so that clusters in virtual time do not wait for a real disk. It also sets GOGC to 400,
// which speeds up the simulation. It changes neither for benchmarks, and it respects a TMPDIR or
// GOGC that is already set.
func Tests(m interface{ Run() int }) int {
	flag.Parse()
	if b := flag.Lookup("test.bench"); b != nil && b.Value.String() != "" {
		return m.Run()
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
	in := InMemory()
	if in == "" || os.Getenv("TMPDIR") != "" {
		return m.Run()
	}
	dir, err := New(in, "berth-test")
	if err == nil {
		err = os.Setenv("TMPDIR", dir)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "scratch:", err)
		return 1
	}
	code := m.Run()
	if err := errors.Join(os.Unsetenv("TMPDIR"), os.RemoveAll(dir)); err != nil {
		fmt.Fprintln(os.Stderr, "scratch:", err)
	}
	return code
}
