package clockskew

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"golang.org/x/mod/modfile"

	"github.com/berth/berth/jepsen-lite/overlay"
)

// ErrUnsupported: there are no patches for this system.
var ErrUnsupported = errors.New("clocks can be skewed on linux/amd64 alone")

// Config says what is built.
type Config struct {
	// Root is the directory of the module.
	Root string
	// Package is the program's package, a path below Root.
	Package string
	// Output is the path of the program.
	Output string
	// Files are other changes of the build; those of the clock are added to them. May be nil.
	Files *overlay.Files
	// Flags are more flags of go build.
	Flags []string
}

// What the build has beside Go's own files and the program's.
var (
	//go:embed runtime.go.txt
	runtimeFile string
	//go:embed debug.go.txt
	debugFile string
	//go:embed control.go.txt
	controlFile string
)

// patch is a change of one of Go's files.
type patch struct{ file, pattern, text string }

// patches are the changes of package runtime of Go 1.26.
var patches = []patch{
	{"time_nofake.go", "func nanotime() int64 {\n\treturn nanotime1()\n}", "func nanotime() int64 {\n\treturn skewedNano(nanotime1())\n}"},
	// time.Now reads both clocks in assembly; what it was becomes realNow.
	{"time_linux_amd64.s", "TEXT time·now<ABIInternal>(SB)", "TEXT runtime·realNow<ABIInternal>(SB)"},
	{"timeasm.go", "//go:linkname time_now time.now\nfunc time_now() (sec int64, nsec int32, mono int64)\n", `func realNow() (sec int64, nsec int32, mono int64)

//go:linkname time_now time.now
//go:nosplit
func time_now() (sec int64, nsec int32, mono int64) {
	sec, nsec, mono = realNow()
	sec, nsec = skewedWall(sec, nsec)
	return sec, nsec, skewedNano(mono)
}
`},
	// Where the program waits for its next timer, the kernel counts the time.
	{"netpoll_epoll.go", "func netpoll(delay int64) (gList, int32) {\n", "func netpoll(delay int64) (gList, int32) {\n\tdelay = trueWait(delay)\n"},
}

const berthModule = "github.com/berth/berth"

// bootClocks are the files of berth that read CLOCK_BOOTTIME.
var bootClocks = []string{"raftnode/clock_linux.go", "lookupclient/clock_linux.go"}

// Build builds the program with a clock that can be skewed. It fails with ErrUnsupported where that cannot be done, and
// with a *overlay.PatternError when the files are not those that it knows. If Root is berth's
// module and a lease clock file is missing, the error wraps fs.ErrNotExist. The first build takes a
// minute or two; ctx cancels it.
func Build(ctx context.Context, c Config) error {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		return ErrUnsupported
	}
	if c.Files == nil {
		c.Files = &overlay.Files{}
	}
	if err := c.add(); err != nil {
		return err
	}
	return c.Files.Build(ctx, c.Root, c.Output, nil, "build", append(slices.Clone(c.Flags), "./"+c.Package)...)
}

// add adds the files and patches of the clock.
func (c *Config) add() error {
	dir, err := overlay.Runtime()
	if err != nil {
		return err
	}
	for _, p := range patches {
		if err := c.Files.Patch(filepath.Join(dir, p.file), p.pattern, p.text); err != nil {
			return err
		}
	}
	if err := c.patchBootClocks(); err != nil {
		return err
	}
	return errors.Join(
		c.Files.Add(filepath.Join(dir, "clockskew.go"), runtimeFile),
		c.Files.Add(filepath.Join(dir, "debug", "clockskew.go"), debugFile),
		c.Files.Add(filepath.Join(c.Root, c.Package, "clockskew.go"), controlFile))
}

// patchBootClocks skews berth's lease clocks. Other modules have none. In berth a missing file is
// an error, because the clock scenarios would otherwise pass with a lease clock that is not skewed.
func (c *Config) patchBootClocks() error {
	goMod, err := os.ReadFile(filepath.Join(c.Root, "go.mod"))
	if err != nil {
		return fmt.Errorf("clockskew: %s is not the root of a module: %w", c.Root, err)
	}
	if modfile.ModulePath(goMod) != berthModule {
		return nil
	}
	for _, file := range bootClocks {
		path := filepath.Join(c.Root, file)
		err := c.Files.Patch(path, "import (\n", "import (\n\t\"runtime/debug\"\n")
		if err == nil {
			err = c.Files.Patch(path, "time.Duration(ts.Nano())", "time.Duration(ts.Nano()+debug.ClockSkew())")
		}
		if err != nil {
			return fmt.Errorf("clockskew: patch the lease clock (if it has moved, update bootClocks): %w", err)
		}
	}
	return nil
}
