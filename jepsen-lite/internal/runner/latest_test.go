package runner

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
)

// A scenario that cannot run leaves ROOT/latest as it is, even if it does not point to the newest run.
func TestRun_UnavailableKeepsLatest(t *testing.T) {
	for name, tt := range map[string]struct{ scenario, tmp string }{
		"no source to build from": {"clocks", t.TempDir()},
		"no temporary directory":  {"steady", os.DevNull},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			if _, err := rundir.Create(root, "newer", 1, time.Now()); err != nil {
				t.Fatal(err)
			}
			want, err := rundir.Create(root, "older", 1, time.Unix(0, 0))
			must.Succeed(t, err)
			t.Setenv("TMPDIR", tt.tmp)
			scenario, _ := Find(tt.scenario)
			_, err = Run(t.Context(), Config{Scenario: scenario, Binary: os.Args[0], Root: root, Seed: 1, Duration: 4 * time.Second})
			if _, ok := errors.AsType[*UnavailableError](err); !ok {
				t.Fatalf("Run: %v, want an UnavailableError", err)
			}
			if to, err := os.Readlink(filepath.Join(root, "latest")); err != nil || filepath.Join(root, to) != want.Path() {
				t.Errorf("latest points to %q (%v), want %s", to, err, want.Path())
			}
		})
	}
}
