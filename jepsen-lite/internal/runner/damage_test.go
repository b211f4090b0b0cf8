package runner

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/berth/berth/internal/testing/must"
)

// A small file is corrupted as often as a large one, in one place each time, and no other file
// changes.
func TestDamage_IgnoresFileSize(t *testing.T) {
	dir := t.TempDir()
	files := map[string][]byte{"log.db": bytes.Repeat([]byte{7}, 1<<20), "snapshots/1": bytes.Repeat([]byte{7}, 100), "empty": nil}
	must.Succeed(t, os.Mkdir(filepath.Join(dir, "snapshots"), 0o700))
	cut, flipped := map[string]int{}, map[string]int{}
	for seed := range uint64(60) {
		for name, b := range files {
			must.Succeed(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
		}
		what, err := corruptFile(dir, rand.New(rand.NewPCG(seed, 1)))
		must.Succeed(t, err)
		for name, b := range files {
			now, err := os.ReadFile(filepath.Join(dir, name))
			must.Succeed(t, err)
			named := strings.HasPrefix(what, name)
			switch {
			case bytes.Equal(now, b):
				if named {
					t.Errorf("%s: the file is unchanged", what)
				}
			case !named:
				t.Errorf("%s: %s changed too", what, name)
			case len(now) < len(b):
				cut[name]++
			default:
				flipped[name]++
			}
		}
	}
	for _, name := range []string{"log.db", "snapshots/1"} {
		if cut[name] < 3 || flipped[name] < 8 {
			t.Errorf("in 60 draws %s had %d truncations and %d bit flips, want at least 3 and 8", name, cut[name], flipped[name])
		}
	}
}

func TestDamage_NoFiles(t *testing.T) {
	if what, err := corruptFile(t.TempDir(), rand.New(rand.NewPCG(1, 1))); err != nil || !strings.HasPrefix(what, "nothing") {
		t.Errorf("corruptFile = %q, %v; want nothing corrupted", what, err)
	}
}

// The damage scenario must produce snapshots, or there would be none to corrupt.
func TestScenarios_DamageMakesSnapshots(t *testing.T) {
	if s, ok := Find("damage"); !ok || !s.Compact {
		t.Errorf("Find(damage) = %t with Compact %t, want both true", ok, s.Compact)
	}
}
