package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// The tutorial's Go code is that of berth.go.
func TestTutorial(t *testing.T) {
	read := func(path string) string {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return strings.ReplaceAll(string(b), "\t", "")
	}
	source := read("berth.go") + read("events.go") + read("expiry.go")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(read("../../../docs/tutorial.md"), -1)
	if len(blocks) == 0 {
		t.Error("the tutorial has no Go code")
	}
	for _, block := range blocks {
		if !strings.Contains(source, block[1]) {
			t.Errorf("berth.go does not contain\n%s", block[1])
		}
	}
}
