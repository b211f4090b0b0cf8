// Package faultrun runs berth fault run as a subprocess, and reads its result.
//
// Unlike a call of package runner, that tests what a user runs. It can also enter a user namespace, and
// several runs can proceed at once, because each counts only its own goroutines as leaks.
package faultrun

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
)

// Two of the verdicts of a run.
const (
	Passed      = "passed"
	Unavailable = "cannot be run here"
)

// Result is the outcome of a run. Report and Checkers are empty if the run was not checked.
type Result struct {
	Verdict, Why   string
	Folder, Report string
	Seconds        float64
	Checkers       []check.Result
}

// stopTimeout is how long an interrupted run may take to clean up.
const stopTimeout = 30 * time.Second

// Run runs the one scenario that args name, and writes its progress to log. A run that fails is no error.
func Run(ctx context.Context, binary string, log io.Writer, args ...string) (*Result, error) {
	runtime.LockOSThread() // Linux kills the subprocess when the thread that started it exits
	defer runtime.UnlockOSThread()
	var stdout, stderr bytes.Buffer
	c := exec.CommandContext(ctx, binary, append([]string{"fault", "run", "-o", "json"}, args...)...)
	c.Stdout, c.Stderr = &stdout, io.MultiWriter(log, &stderr)
	c.SysProcAttr, c.Env = child.Attributes(), child.Environment()
	c.Cancel, c.WaitDelay = func() error { return c.Process.Signal(os.Interrupt) }, stopTimeout
	runErr := c.Run()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	var out struct{ Runs []Result }
	if err := json.Unmarshal(stdout.Bytes(), &out); err != nil || len(out.Runs) != 1 {
		return nil, fmt.Errorf("berth fault run reported no result: %w\n%s%s", errors.Join(runErr, err), &stdout, &stderr)
	}
	r := &out.Runs[0]
	if r.Report == "" {
		return r, nil
	}
	return r, r.readCheckers()
}

func (r *Result) readCheckers() error {
	dir, err := rundir.Open(r.Folder)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(dir.Results())
	if err != nil {
		return err
	}
	var results check.Results
	err = json.Unmarshal(text, &results)
	r.Checkers = results.Checkers
	return err
}
