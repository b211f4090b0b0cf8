package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
)

// release holds what the files of all targets have in common.
type release struct {
	source, scratch string
	maintainer      string // the committer's name and address

	completions, manPages, monitoring []file
}

// newRelease generates the common files. It runs a binary for this machine, and builds one if
// binaries has none.
func newRelease(source, scratch string, binaries []*binary) (_ *release, err error) {
	r := &release{source: source, scratch: scratch}
	var native *binary
	if i := slices.IndexFunc(binaries, func(b *binary) bool { return b.os == runtime.GOOS && b.arch == runtime.GOARCH }); i >= 0 {
		native = binaries[i]
	} else if native, err = build(source, filepath.Join(scratch, "native", "berth"), runtime.GOOS+"/"+runtime.GOARCH); err != nil {
		return nil, err
	}
	committer, err := exec.Command("git", "-C", source, "log", "-1", "--no-show-signature", "--format=%cn <%ce>").Output()
	if err != nil {
		return nil, fmt.Errorf("git log: %w", err)
	}
	r.maintainer = strings.TrimSpace(string(committer))
	for _, shell := range []string{"bash", "fish", "zsh"} {
		script, err := native.run("completion", shell)
		if err != nil {
			return nil, err
		}
		r.completions = append(r.completions, file{name: "berth." + shell, content: []byte(script), mode: 0o644})
	}
	if r.manPages, err = manPages(native, nil, summary); err != nil {
		return nil, err
	}
	r.monitoring, err = readFiles(source, "", "deploy/monitoring/alerts.yml", "deploy/monitoring/dashboard.json",
		"deploy/monitoring/service-alerts.yml", "deploy/monitoring/service-dashboard.json")
	return r, err
}

// run returns the output of a command line. It does not depend on the caller's environment.
func (b *binary) run(args ...string) (string, error) {
	cmd := exec.Command(b.path, args...)
	cmd.Env = []string{"HOME=~"} // the help shows defaults below it
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("berth %s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}
