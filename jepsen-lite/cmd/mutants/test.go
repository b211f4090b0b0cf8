package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/jepsen-lite/internal/mutants"
	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// testTimeout limits a mutant's test.
const testTimeout = 5 * time.Minute

// runTest runs a mutant's test, which detects the mutant by failing. binary is the test binary of
// its package.
func runTest(ctx context.Context, m *mutants.Mutant, binary string) (f detection, err error) {
	f.seed = 1
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, binary, "-test.run", "^"+m.Test+"$")
	c.Dir, c.Env = filepath.FromSlash(m.Package), append(c.Environ(), longtest.Env)
	out, err := procs.CombinedOutput(c)
	_, hasExited := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		return f, fmt.Errorf("%s of %s did not finish within %v", m.Test, m.Package, testTimeout)
	case err != nil && !hasExited:
		return f, err
	case strings.Contains(string(out), "no tests to run"):
		return f, fmt.Errorf("package %s has no test %s", m.Package, m.Test)
	}
	if err != nil {
		f.checker, f.why = m.Test, firstTestFailure(string(out))
	}
	return f, nil
}

// firstTestFailure returns the first failure in a test's output.
func firstTestFailure(out string) string {
	for line := range strings.Lines(out) {
		if strings.Contains(line, "_test.go:") || strings.HasPrefix(line, "panic: ") {
			return strings.TrimSpace(line)
		}
	}
	return "it failed"
}
