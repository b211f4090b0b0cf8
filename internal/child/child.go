// Package child starts, signals and waits for the child processes of local clusters, fault tests,
// benchmarks and tests. The caller configures an [exec.Cmd], and [Start] reaps it in the background,
// so that any number of goroutines can wait for it.
package child

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// Process is one run of a command. It is safe for concurrent use.
type Process struct {
	cmd  *exec.Cmd
	done chan struct{}
	err  error // of cmd.Wait; set before done is closed
}

// Start starts cmd. The caller must not call cmd.Wait.
func Start(cmd *exec.Cmd) (*Process, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{cmd: cmd, done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// StartLogged is like [Start], and appends the output of cmd to the file log.
func StartLogged(cmd *exec.Cmd, log string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = out.Close() }()
	cmd.Stdout, cmd.Stderr = out, out
	return Start(cmd)
}

// Environment returns this process's environment without the BERTH_ variables, which would set the
// flags of a child.
func Environment() []string {
	return slices.DeleteFunc(os.Environ(), func(e string) bool { return strings.HasPrefix(e, "BERTH_") })
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited and its output is copied.
func (p *Process) Done() <-chan struct{} { return p.done }

// Wait waits for [Process.Done], and returns the result of [exec.Cmd.Wait].
func (p *Process) Wait() error {
	<-p.done
	return p.err
}

// State returns how the process exited, or nil if it is running.
func (p *Process) State() *os.ProcessState {
	if !p.Exited() {
		return nil
	}
	return p.cmd.ProcessState
}

// Exited reports whether [Process.Done] is closed.
func (p *Process) Exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Signal sends a signal. It returns [os.ErrProcessDone] if the process has exited.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Kill sends SIGKILL and waits for the process. It returns [os.ErrProcessDone] if the process had
// already exited.
func (p *Process) Kill() error {
	err := p.Signal(os.Kill)
	if err == nil || errors.Is(err, os.ErrProcessDone) {
		<-p.done
	}
	return err
}
