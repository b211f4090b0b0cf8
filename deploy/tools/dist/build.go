package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const mainPackage = "./cmd/berth"

// binary is berth, compiled for one target.
type binary struct {
	path, os, arch string
	// version is what Go derives from git, without the "v": a tag, or else a pseudo-version.
	version, commit string
	time            time.Time // of the commit
	licenses        file      // of the other software that it contains
}

// clone checks out the last commit of repository in dir.
func clone(repository, dir string) error {
	changes, err := exec.Command("git", "-C", repository, "status", "--porcelain").CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s must be a git repository, because the version comes from the commit: %w: %s", repository, err, changes)
	}
	if len(changes) > 0 {
		log.Print("building the last commit, without your uncommitted changes")
	}
	out, err := exec.Command("git", "clone", "--quiet", "--config", "core.autocrlf=false", "--", repository, dir).CombinedOutput()
	if err != nil {
		return fmt.Errorf("git clone: %w: %s", err, out)
	}
	return tagReleases(dir)
}

// tagReleases adds the tags of the releases to a clone, so that Go's version of a later commit sorts
// after them even if the repository has no tags.
func tagReleases(dir string) error {
	releases, err := os.ReadFile(filepath.Join(dir, "test", "compat", "releases.txt"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil // an old commit
	}
	for line := range strings.Lines(string(releases)) {
		version, commit, _ := strings.Cut(strings.TrimSpace(line), " ")
		// This fails if the tag exists, or if a shallow clone lacks the commit.
		_ = exec.Command("git", "-C", dir, "tag", "--no-sign", "v"+version, commit).Run()
	}
	return err
}

// build compiles a static binary at path.
func build(source, path, target string) (*binary, error) {
	b := &binary{path: path}
	b.os, b.arch, _ = strings.Cut(target, "/")
	if err := b.goCommand(source, "build", "-trimpath", "-buildvcs=true", "-ldflags=-s -w", "-o", path, mainPackage).Run(); err != nil {
		return nil, fmt.Errorf("go build for %s: %w", target, err)
	}
	info, err := buildinfo.ReadFile(path)
	if err != nil {
		return nil, err
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	b.version, b.commit = strings.TrimPrefix(info.Main.Version, "v"), settings["vcs.revision"]
	if b.time, err = time.Parse(time.RFC3339, settings["vcs.time"]); err != nil {
		return nil, fmt.Errorf("the binary does not record its commit: %w", err)
	}
	if b.licenses, err = thirdPartyLicenses(source, b); err != nil {
		return nil, fmt.Errorf("collect the licenses for %s: %w", target, err)
	}
	return b, nil
}

// goCommand returns a go command for the binary's target that ignores the caller's settings.
func (b *binary) goCommand(source string, args ...string) *exec.Cmd {
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Stderr = source, os.Stderr
	// An empty variable would not override a value from go env -w.
	cmd.Env = append(os.Environ(), "GOOS="+b.os, "GOARCH="+b.arch, "CGO_ENABLED=0", "GOAMD64=v1", "GOARM64=v8.0",
		"GOFLAGS=-mod=readonly", "GOEXPERIMENT=,", "GOFIPS140=off", "GOWORK=off")
	return cmd
}
