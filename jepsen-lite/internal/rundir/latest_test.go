package rundir

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestLatest(t *testing.T) {
	for steps, want := range map[string]string{
		"create a, prepare b":                              "a",
		"create a, prepare b, remove b":                    "a",
		"create a, prepare b, mark b":                      "b",
		"prepare a":                                        "",
		"create a, remove a":                               "",
		"create a, create b, remove a":                     "b",
		"create b, create a, create c, remove c":           "a",
		"create a, create b, create c, remove b, remove c": "a",
		"create a, create b, create c, remove c, remove b": "a",
	} {
		t.Run(steps, func(t *testing.T) {
			root, runs := filepath.Join(t.TempDir(), "runs [1]"), map[string]Dir{}
			for i, step := range strings.Split(steps, ", ") {
				var err error
				at := noon.Add(time.Duration(i) * time.Minute)
				switch verb, name, _ := strings.Cut(step, " "); verb {
				case "create":
					runs[name], err = Create(root, name, 1, at)
				case "prepare":
					runs[name], err = Prepare(root, name, 1, at)
				case "mark":
					err = runs[name].MarkLatest()
				case "remove":
					err = runs[name].Remove()
				}
				if err != nil {
					t.Fatalf("%s: %v", step, err)
				}
			}
			to, _ := os.Readlink(filepath.Join(root, "latest"))
			if want == "" && to != "" || want != "" && filepath.Join(root, to) != runs[want].Path() {
				t.Errorf("latest points to %q, want the run %q", to, want)
			}
		})
	}
}
