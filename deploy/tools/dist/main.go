// Command dist builds the release files of the last commit: an archive for each target, a Debian
// package for each Linux target, one OCI image archive for all Linux targets, the Helm chart, the
// libraries for Node.js and Python, and their checksums.
//
// The same commit and Go version give the same bytes on any machine. dist therefore builds in a
// fresh clone, ignores the caller's Go settings, and dates every file with the time of the commit.
// Run it with make dist.
//
// The version is the commit's tag, or else a Go pseudo-version. The commit's committer is the package's
// maintainer. The build fails if a linked module has no license, or one that licenses.go does not list.
package main

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	homepage = "https://github.com/berth/berth"
	summary  = "Exactly one owner for each identity"
	license  = "Apache-2.0"
	sumsFile = "SHA256SUMS"
)

var allTargets = []string{"linux/amd64", "linux/arm64", "darwin/amd64", "darwin/arm64"}

func main() {
	log.SetFlags(0)
	log.SetPrefix("dist: ")
	repository := flag.String("repository", ".", "root of the git repository")
	out := flag.String("out", "dist", "directory for the files; those of the previous run are removed")
	targets := flag.String("targets", "", "some of "+strings.Join(allTargets, ",")+" (default: all)")
	flag.Parse()
	if err := run(*repository, *out, *targets); err != nil {
		log.Fatal(err)
	}
}

// parseTargets returns the targets in a list, in the order of allTargets.
func parseTargets(list string) ([]string, error) {
	given := strings.Fields(strings.ReplaceAll(strings.ToLower(list), ",", " "))
	for _, target := range given {
		if !slices.Contains(allTargets, target) {
			return nil, fmt.Errorf("unknown target %q: must be one of %s", target, strings.Join(allTargets, ", "))
		}
	}
	return slices.DeleteFunc(slices.Clone(allTargets), func(t string) bool { return len(given) > 0 && !slices.Contains(given, t) }), nil
}

func run(repository, out, list string) error {
	targets, err := parseTargets(list)
	if err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "berth-dist-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	source := filepath.Join(scratch, "source")
	if err := clone(repository, source); err != nil {
		return err
	}
	var binaries, linux []*binary
	for _, target := range targets {
		log.Printf("building %s", target)
		b, err := build(source, filepath.Join(scratch, target, "berth"), target)
		if err != nil {
			return err
		}
		binaries = append(binaries, b)
	}
	r, err := newRelease(source, scratch, binaries)
	if err != nil {
		return err
	}
	files, err := portableFiles(source, binaries[0].version, binaries[0].time)
	if err != nil {
		return err
	}
	for _, b := range binaries {
		packagers := []func(*binary) (file, error){r.archive}
		if b.os == "linux" {
			linux, packagers = append(linux, b), append(packagers, r.debianPackage)
		}
		for _, pack := range packagers {
			f, err := pack(b)
			if err != nil {
				return fmt.Errorf("package %s/%s: %w", b.os, b.arch, err)
			}
			files = append(files, f)
		}
	}
	if len(linux) > 0 {
		f, err := imageArchive(source, filepath.Join(scratch, "oci"), linux)
		if err != nil {
			return fmt.Errorf("build the image: %w", err)
		}
		files = append(files, f)
	}
	return publish(out, files)
}

// portableFiles returns the release files that are the same for all targets.
func portableFiles(source, version string, modified time.Time) ([]file, error) {
	chart, err := helmChart(source, version, modified)
	if err != nil {
		return nil, fmt.Errorf("package the chart: %w", err)
	}
	node, err := nodeLibrary(source, version, modified)
	if err != nil {
		return nil, fmt.Errorf("package the library for Node.js: %w", err)
	}
	python, err := pythonLibrary(source, version, modified)
	if err != nil {
		return nil, fmt.Errorf("package the library for Python: %w", err)
	}
	return []file{chart, node, python}, nil
}

// publish replaces the files of the previous run in out with files and their checksums.
func publish(out string, files []file) error {
	previous, _ := os.ReadFile(filepath.Join(out, sumsFile)) // absent on the first run
	for line := range strings.Lines(string(previous)) {
		if _, name, ok := strings.Cut(strings.TrimSpace(line), "  "); ok {
			if err := os.Remove(filepath.Join(out, filepath.Base(name))); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	var sums []byte
	for _, f := range files {
		sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(f.content), f.name)
	}
	for _, f := range append(files, file{name: sumsFile, content: sums}) {
		path := filepath.Join(out, f.name)
		if err := os.WriteFile(path, f.content, 0o644); err != nil {
			return err
		}
		fmt.Println(path)
	}
	return nil
}
