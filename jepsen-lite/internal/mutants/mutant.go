package mutants

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/berth/berth/jepsen-lite/internal/overlay"
	"github.com/berth/berth/jepsen-lite/internal/sim"
)

// Mutant is berth with one deliberate bug.
type Mutant struct {
	// Name identifies the mutant, and About describes its bug.
	Name, About string
	// Scenario names the scenario of package runner that must detect the bug. If it is empty, Test
	// or else the simulation must. Checkers lists the checkers that count as a detection. The
	// checker "run" stands for an aborted run, as when servers reject their data directories.
	Scenario string
	Checkers []string
	// Refusal is text that a server must print when it exits, for "run" to count as a detection. It
	// shows that the server itself noticed the problem, and rules out unrelated failures. If it is
	// empty, any aborted run counts.
	Refusal string
	// Test names a test that must fail, and Package is its directory in the module. Both are empty
	// if a whole cluster must reveal the bug.
	Package, Test string
	// Seeds is the maximum number of simulation seeds to try. Zero means [SeedsDefault].
	Seeds uint64
	// Gap explains why tests of whole clusters miss the bug. A mutant with a Gap and no Test is
	// allowed to survive.
	Gap string

	patches []patch
	raft    []patch // patches to hashicorp/raft
}

// SeedsDefault is the default for [Mutant.Seeds]. Most mutants are detected with far fewer seeds.
const SeedsDefault = 72

// patch replaces text in a file, whose path is relative to its module.
type patch struct{ file, text, with string }

// Build builds the berth binary with the mutant's bug from the module in root, and writes it to
// output. It returns an [*overlay.PatternError] if a patch no longer applies. Canceling ctx stops
// the build.
func (m *Mutant) Build(ctx context.Context, root, output string) error {
	return m.buildWith(root, output, func(files overlay.Files, args []string) error {
		return files.Build(ctx, root, output, nil, "build", append(args, "./cmd/berth")...)
	})
}

// BuildTest is like Build, but builds the test binary of m.Package.
func (m *Mutant) BuildTest(ctx context.Context, root, output string) error {
	return m.buildWith(root, output, func(files overlay.Files, args []string) error {
		dir := filepath.Join(root, m.Package) // it may be in a nested module
		return files.Build(ctx, dir, output, nil, "test", append(args, "-c", ".")...)
	})
}

// BuildSim is like Build, but builds the deterministic simulation of package sim.
func (m *Mutant) BuildSim(ctx context.Context, root, output string) error {
	return m.buildWith(root, output, func(files overlay.Files, args []string) error {
		return sim.BuildWith(ctx, root, output, files, args...)
	})
}

// buildWith applies the mutant's patches to the module in root, and calls f with the overlay and
// the extra arguments for the go command.
func (m *Mutant) buildWith(root, output string, f func(files overlay.Files, args []string) error) error {
	var files overlay.Files
	for _, p := range m.patches {
		if err := files.Patch(filepath.Join(root, p.file), p.text, p.with); err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
	}
	var args []string
	if len(m.raft) > 0 {
		beside, err := filepath.Abs(filepath.Dir(output))
		if err != nil {
			return err
		}
		dir, err := os.MkdirTemp(beside, "raft-")
		if err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(dir) }()
		mod, err := m.replaceRaft(root, dir)
		if err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		args = []string{"-modfile", mod}
	}
	if err := f(files, args); err != nil {
		return fmt.Errorf("%s: %w", m.Name, err)
	}
	return nil
}
