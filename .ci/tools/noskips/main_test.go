package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestReport(t *testing.T) {
	file := filepath.Join(t.TempDir(), "a_test.go")
	if err := os.WriteFile(file, []byte(`package a
		import ("os"; "testing")
		func TestPass(t *testing.T)  { t.Log("details") }
		func TestFail(t *testing.T)  { t.Error("details") }
		func TestCrash(t *testing.T) { t.Log("details"); os.Exit(1) }
		func TestSkip(t *testing.T)  { t.Run("", func(t *testing.T) { t.Skip() }) }
		func TestLong(t *testing.T)  { t.Skip("`+longTest+`") }`), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]struct{ skipped, printed bool }{
		"Pass": {}, "Long": {}, "Fail": {printed: true}, "Crash": {printed: true}, "Skip": {skipped: true}, "Missing": {skipped: true},
	} {
		events, _ := exec.Command("go", "test", "-json", "-vet=off", "-run", name, file).Output() // some fail
		var out strings.Builder
		if err := report(bytes.NewReader(events), &out); (err != nil) != want.skipped || strings.Contains(out.String(), "details") != want.printed {
			t.Errorf("%s: got %q and %v, want %+v", name, &out, err, want)
		}
	}
}
