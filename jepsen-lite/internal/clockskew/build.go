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

	"github.com/berth/berth/jepsen-lite/internal/overlay"
)

// ErrUnsupported is returned by [Build] on platforms for which there are no runtime patches.
var ErrUnsupported = errors.New("clock skew is supported only on linux/amd64")

// Config describes the program to build.
type Config struct {
	// Root is the module's root directory.
	Root string
	// Package is the path of the main package, relative to Root.
	Package string
	// Output is the path of the resulting binary.
	Output string
	// Files holds other overlay changes, and may be nil. Build adds the clock patches to it.
	Files *overlay.Files
	// Flags are extra flags for go build.
	Flags []string
}

// Source files that the build adds to runtime, runtime/debug and the main package.
var (
	//go:embed runtime.go.txt
	runtimeFile string
	//go:embed debug.go.txt
	debugFile string
	//go:embed control.go.txt
	controlFile string
)

// patch replaces pattern with text in a file of package runtime.
type patch struct{ file, pattern, text string }

// patches apply to package runtime of Go 1.27.
var patches = []patch{
	{"time_nofake.go", "func nanotime() int64 {\n\treturn nanotime1()\n}", "func nanotime() int64 {\n\treturn skewedNano(nanotime1())\n}"},
	// time.Now reads both clocks in assembly. Rename that function to realNow and wrap it.
	{"time_linux_amd64.s", "TEXT time·now<ABIInternal>(SB)", "TEXT runtime·realNow<ABIInternal>(SB)"},
	{"timeasm.go", "//go:linkname time_now time.now\nfunc time_now() (sec int64, nsec int32, mono int64)\n",
		`func realNow() (sec int64, nsec int32, mono int64)

//go:linkname time_now time.now
//go:nosplit
func time_now() (sec int64, nsec int32, mono int64) {
	sec, nsec, mono = realNow()
	sec, nsec = skewedWall(sec, nsec)
	return sec, nsec, skewedNano(mono)
}
`},
	// The kernel times the wait for the next timer, so convert the delay to real time.
	{"netpoll_epoll.go", "func netpoll(delay int64) (gList, int32) {\n",
		"func netpoll(delay int64) (gList, int32) {\n\tdelay = trueWait(delay)\n"},
}

const berthModule = "github.com/berth/berth"

// bootClocks lists the files in which berth reads CLOCK_BOOTTIME, its lease clock.
var bootClocks = []string{"internal/bootclock/kernel_linux.go"}

// Build builds the program with a clock that can be skewed. The first build takes a minute or two;
// ctx cancels it. Build returns:
//   - [ErrUnsupported] on an unsupported platform.
//   - an [*overlay.PatternError] if a file no longer contains the text to patch.
//   - an error that wraps fs.ErrNotExist if Root is berth's module and a lease clock file is
//     missing.
func Build(ctx context.Context, c Config) error {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
		return ErrUnsupported
	}
	if c.Files == nil {
		c.Files = &overlay.Files{}
	}
	if err := c.addOverlays(); err != nil {
		return err
	}
	return c.Files.Build(ctx, c.Root, c.Output, nil, "build", append(slices.Clone(c.Flags), "./"+c.Package)...)
}

// addOverlays adds the clock's files and patches to c.Files.
func (c *Config) addOverlays() error {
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
