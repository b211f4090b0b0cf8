package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestLicenseSection(t *testing.T) {
	apache, gpl := []byte("Apache"), []byte("GPL")
	const lines = "m LICENSE Apache-2.0 %[1]x\nm LICENSE.md Apache-2.0 %[1]x\nm a/b/COPYING GPL-3.0 %x\nm a/NOTICE - %x\n"
	table := licenseTable(fmt.Sprintf(lines, sha256.Sum256(apache), sha256.Sum256(gpl), sha256.Sum256([]byte("linked"))))
	text := func(s string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(s)} }
	for want, files := range map[string]fstest.MapFS{
		"License: Apache-2.0\n\n--- LICENSE.md\n": {"LICENSE.md": {Data: apache}},
		"--- a/NOTICE\n\nlinked\n":                {"LICENSE": {Data: apache}, "a/NOTICE": text("linked"), "c/NOTICE": text("unused")},
		"there is no license":                     {},
		"COPYING is not in the table":             {"COPYING": {Data: apache}},
		"LICENSE has changed":                     {"LICENSE": text("All rights reserved.")},
		"a/b/COPYING has the license GPL-3.0":     {"LICENSE": {Data: apache}, "a/b/COPYING": {Data: gpl}},
	} {
		root := t.TempDir()
		files["a/b/license.go"] = text("unused")
		if err := os.CopyFS(root, files); err != nil {
			t.Fatal(err)
		}
		section, err := (&component{module: "m", root: root, packages: []string{filepath.Join(root, "a/b")}}).section("m@v1", table)
		if got := fmt.Sprint(string(section), err); !strings.Contains(got, want) || strings.Contains(got, "\nunused") {
			t.Errorf("got %.300q and %v, want %q and no unused file", section, err, want)
		}
	}
}

// A new or updated dependency must not wait for a release to be noticed.
func TestLicenses_TableIsComplete(t *testing.T) {
	for _, target := range allTargets {
		system, arch, _ := strings.Cut(target, "/")
		if _, err := thirdPartyLicenses("../../..", &binary{os: system, arch: arch}); err != nil {
			t.Errorf("%s: %v", target, err)
		}
	}
}
