package clockskew

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/overlay"
)

// If a lease clock moved and the build ignored that, the clock scenarios would run with a lease
// clock that is not skewed, and pass without testing anything.
func TestPatch_MovedClockFile(t *testing.T) {
	const berth = "github.com/berth/berth"
	for _, tt := range []struct {
		name, module string
		present      []string
		missing      string // the file that the error must name; empty if the patches must apply
	}{
		{"all files", berth, bootClocks, ""},
		{"clock moved", berth, nil, bootClocks[0]},
		{"another module", "example.com/other", nil, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			root := t.TempDir()
			files := map[string][]byte{"go.mod": []byte("module " + tt.module + "\n\ngo 1.27\n")}
			for _, name := range tt.present {
				b, err := os.ReadFile(filepath.Join("../../..", name))
				must.Succeed(t, err)
				files[name] = b
			}
			for name, b := range files {
				must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700))
				must.Succeed(t, os.WriteFile(filepath.Join(root, name), b, 0o600))
			}
			c := Config{Root: root, Package: "cmd/berth", Files: &overlay.Files{}}
			err := c.addOverlays()
			if tt.missing != "" {
				if !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), tt.missing) {
					t.Fatalf("got %v, want an error that names %s", err, tt.missing)
				}
				return
			}
			must.Succeed(t, err)
			for _, name := range tt.present {
				if !strings.Contains(c.Files.Contents(filepath.Join(root, name)), "debug.ClockSkew()") {
					t.Errorf("%s is not patched", name)
				}
			}
		})
	}
}

func TestSet_RejectsOutOfRange(t *testing.T) {
	for _, c := range []Clock{{RatePPM: RateMin - 1}, {RatePPM: RateMax + 1}, {Step: -1}, {Step: JumpMax + 1}, {Wall: JumpMax + 1}, {Wall: -JumpMax - 1}} {
		if err := Set("/nowhere", c); err == nil || !strings.Contains(err.Error(), "must be") {
			t.Errorf("Set(%+v) = %v, want a range error", c, err)
		}
	}
	if err := Set(filepath.Join(t.TempDir(), "none"), Clock{}); err == nil || !strings.Contains(err.Error(), "set clock") {
		t.Errorf("Set without a listener = %v, want an error", err)
	}
}

// A Go version whose runtime source differs is detected.
func TestBuild_RejectsUnknownRuntime(t *testing.T) {
	dir, err := overlay.Runtime()
	must.Succeed(t, err)
	for _, p := range patches {
		var f overlay.Files
		must.Succeed(t, f.Patch(filepath.Join(dir, p.file), p.pattern, "// gone\n"))
		err := Build(t.Context(), Config{Root: "../../..", Package: "jepsen-lite/internal/clockskew/testdata/measure", Output: filepath.Join(t.TempDir(), "x"), Files: &f})
		if e, ok := errors.AsType[*overlay.PatternError](err); !ok || e.Pattern != p.pattern {
			t.Errorf("without %q: got %v, want an error with that pattern", p.pattern, err)
		}
	}
}
