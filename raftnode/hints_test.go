package raftnode_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/berth/berth/raftnode"
)

// A shell turns the hint for an interrupted restore into the right directory.
func TestHint_QuotesDataDir(t *testing.T) {
	for _, name := range []string{"plain", "my data", "it's", "a&b $HOME"} {
		dir := filepath.Join(t.TempDir(), name)
		if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "RESTORING"), nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		_, err := raftnode.Open(raftnode.Config{Name: "s1", DataDir: dir})
		var refusal *raftnode.RefusedError
		if !errors.As(err, &refusal) {
			t.Fatal(err)
		}
		_, words, _ := strings.Cut(refusal.Next, "--data-dir ")
		out, err := exec.Command("sh", "-c", `printf '%s\n' `+words).Output()
		if got := strings.Split(string(out), "\n"); err != nil || !slices.Equal(got, []string{dir, "again", ""}) {
			t.Errorf("%s: the shell makes %q of it, %v", refusal.Next, got, err)
		}
	}
}
