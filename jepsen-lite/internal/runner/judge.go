package runner

import (
	"errors"
	"fmt"
	"os"

	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/judge"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
)

// Judge runs the checkers on a run, and writes their results and an HTML report to the run
// directory. It returns a [*SpaceError] if the disk is full. The history is then intact and can be
// checked again.
func Judge(dir rundir.Dir) (*check.Results, error) {
	judged, err := judge.Dir(dir, check.Options{})
	if space := fullDisk(err, dir.Path()); space != nil {
		return nil, space
	}
	if err != nil {
		return nil, err
	}
	return judged.Results, nil
}

// Tidy removes the servers' data directories, which are worth keeping only for a failed run.
func Tidy(dir rundir.Dir) error {
	list, err := dir.Glob("servers/*/data")
	for _, path := range list {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}

// Verdict summarizes a failed run in one line: the violations found, or that an expected violation
// was not found. It returns "" for a run that passed.
func Verdict(r *check.Results) string {
	line := ""
	for _, c := range r.Checkers {
		if c.Valid != check.False && c.Valid != check.Unknown {
			continue
		}
		if line != "" {
			line += "; "
		}
		line += fmt.Sprintf("%s %s", c.Checker, c.Valid)
		if c.Subject != "" {
			line += " (" + c.Subject + ")"
		}
		line += ": " + c.Why
		if r.TooSlow && c.Checker == "run" {
			break // the run ended early, so the other checkers lack their input
		}
	}
	if line == "" && !r.Passed {
		return "the violation that the scenario causes on purpose was not found"
	}
	return line
}
