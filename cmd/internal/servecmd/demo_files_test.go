package servecmd

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/berth/berth/placement"
)

func TestDemoFiles(t *testing.T) {
	samples := sampleFiles()
	for name, tt := range map[string]struct {
		goCommand string // the body of a script; empty if Go is not installed
		tree      string
		want      []string // nil for an error
	}{
		"no Go":            {want: samples},
		"Go fails":         {goCommand: "exit 1", want: samples},
		"no GOROOT":        {goCommand: "echo", want: samples},
		"no source":        {goCommand: "echo empty", want: samples},
		"Go":               {goCommand: "echo root", want: []string{"file/src/a.go"}},
		"source is a link": {goCommand: "echo debian", want: []string{"file/src/a.go"}},
		"tree":             {tree: "root", want: []string{"file/root/src/a.go"}},
		"tree with slash":  {tree: "root/", want: []string{"file/root/src/a.go"}},
		"tree is a parent": {tree: "root/src/..", want: []string{"file/src/a.go"}},
		"empty tree":       {tree: "empty"},
		"missing tree":     {tree: "missing"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			t.Chdir(dir)
			t.Setenv("PATH", dir)
			err := errors.Join(os.MkdirAll("root/src", 0o700), os.Mkdir("debian", 0o700), os.Mkdir("empty", 0o700),
				os.WriteFile("root/src/a.go", nil, 0o600), os.Symlink("../root/src", "debian/src"))
			if tt.goCommand != "" {
				syscall.ForkLock.RLock() // a child that inherited the open file would cause ETXTBSY
				err = errors.Join(err, os.WriteFile(filepath.Join(dir, "go"), []byte("#!/bin/sh\n"+tt.goCommand+"\n"), 0o700))
				syscall.ForkLock.RUnlock()
			}
			if err != nil {
				t.Fatal(err)
			}
			got, _, err := demoFiles(t.Context(), tt.tree)
			if !slices.Equal(got, tt.want) || (err != nil) != (tt.want == nil) {
				t.Errorf("%d identities, starting with %q, and error %v; want %d, or an error if that is 0", len(got), got[:min(len(got), 3)], err, len(tt.want))
			}
		})
	}
}

// The demo counts acknowledgements, so the samples have to be valid and distinct.
func TestSampleFiles(t *testing.T) {
	distinct := map[placement.Identity]bool{}
	for _, s := range sampleFiles() {
		kind, key, _ := strings.Cut(s, "/")
		id := placement.Identity{Kind: kind, Key: key}
		if err := id.Validate(); err != nil || distinct[id] {
			t.Fatalf("%s is a duplicate or invalid: %v", s, err)
		}
		distinct[id] = true
	}
	if len(distinct) != 10_000 {
		t.Errorf("got %d samples, want the 10,000 that the help states", len(distinct))
	}
}
