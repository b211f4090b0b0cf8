package main

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"golang.org/x/tools/go/packages"
)

func TestCheck_FindsWhatOnlyLinuxHas(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":    {Data: []byte("module example.com/p\n")},
		"p_test.go": {Data: []byte("package p\nimport \"syscall\"\nfunc f() int { return syscall.Gettid() }\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	checkFor := func(system string) error {
		return check(packages.Config{Dir: dir, Tests: true, Env: append(os.Environ(), "GOOS="+system)}, "./...")
	}
	if err := checkFor("linux"); err != nil {
		t.Errorf("linux: got %v, want no error", err)
	}
	if err := checkFor("darwin"); err == nil || !strings.Contains(err.Error(), "undefined: syscall.Gettid") {
		t.Errorf("darwin: got %v, want an undefined name", err)
	}
}
