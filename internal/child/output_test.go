package child

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

func TestStartLogged_Appends(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	for _, script := range []string{"echo one; exit 3", "echo two >&2; exit 3"} {
		p, err := StartLogged(exec.Command("sh", "-c", script), log)
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Wait(); err == nil || p.State().ExitCode() != 3 {
			t.Errorf("Wait = %v with state %v, want exit status 3", err, p.State())
		}
	}
	for bytes, want := range map[int64]string{4: "two", 100: "one\ntwo"} {
		if got := Tail(log, bytes); got != want {
			t.Errorf("Tail(%d) = %q, want %q", bytes, got, want)
		}
	}
}

func TestLines_JoinsWrites(t *testing.T) {
	var got []string
	w := &Lines{OnLine: func(line string) { got = append(got, line) }}
	fmt.Fprint(w, "a\nb")
	fmt.Fprint(w, "c\n\nd")
	if want := []string{"a", "bc", ""}; !slices.Equal(got, want) {
		t.Errorf("lines = %q, want %q", got, want)
	}
}
