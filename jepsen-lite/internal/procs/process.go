package procs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/berth/berth/internal/child"
)

// Config describes a process.
type Config struct {
	Name string
	// Args is the command line, starting with the binary.
	Args []string
	// Env is added to the variables that [Environment] returns.
	Env []string
	// Log is the file to which the process's output is appended.
	Log string
	// Site is where the process runs.
	Site Site
}

// Process is a process that can be restarted. It is safe for concurrent use.
type Process struct {
	Config

	mu struct {
		sync.Mutex
		current *child.Process // the latest run
		stopped bool
		signals int
	}
}

// ErrRuns indicates that the process is already running.
var ErrRuns = errors.New("process is already running")

// ErrEnded indicates that the process is not running.
var ErrEnded = errors.New("process is not running")

// Start starts the process, or restarts it after it has exited. It returns [ErrRuns] if the process
// is running.
func (p *Process) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.runningLocked() {
		return fmt.Errorf("%s: %w", p.Name, ErrRuns)
	}
	cmd := exec.Command(p.Args[0], p.Args[1:]...)
	cmd.Env, cmd.SysProcAttr = append(Environment(), p.Env...), child.Attributes()
	var started *child.Process
	if err := p.Site.Do(func() (err error) {
		started, err = child.StartLogged(cmd, p.Log)
		return err
	}); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	p.mu.current, p.mu.stopped = started, false
	return nil
}

// Environment returns the current environment without the BERTH_ variables, which would set flags
// in child processes.
func Environment() []string { return child.Environment() }

func (p *Process) runningLocked() bool { return p.mu.current != nil && !p.mu.current.Exited() }

// Runs reports whether the process is running. A paused process counts as running.
func (p *Process) Runs() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.runningLocked()
}

// Stopped reports whether the process is paused.
func (p *Process) Stopped() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.runningLocked() && p.mu.stopped
}

// Signals returns the number of signals sent to the process, across restarts. If a request to the
// process fails, comparing two counts shows whether it was paused or killed in between.
func (p *Process) Signals() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.signals
}

// PID returns the process ID of the latest run, or zero before the first Start.
func (p *Process) PID() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.current == nil {
		return 0
	}
	return p.mu.current.PID()
}

// Done returns a channel that is closed when the latest run exits, or nil before the first Start.
func (p *Process) Done() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.current == nil {
		return nil
	}
	return p.mu.current.Done()
}

// ExitStatus describes how the latest run exited, such as "exit status 0" or "signal: killed". It
// returns "" if the process has not exited.
func (p *Process) ExitStatus() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.current == nil || p.runningLocked() {
		return ""
	}
	return p.mu.current.State().String()
}

// signal sends s to the running process and returns the run that received it.
func (p *Process) signal(s syscall.Signal) (*child.Process, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.runningLocked() {
		return nil, fmt.Errorf("%s: %w", p.Name, ErrEnded)
	}
	if err := p.mu.current.Signal(s); err != nil {
		if errors.Is(err, os.ErrProcessDone) {
			return nil, fmt.Errorf("%s: %w", p.Name, ErrEnded)
		}
		return nil, fmt.Errorf("send %v to %s: %w", s, p.Name, err)
	}
	p.mu.signals++
	switch s {
	case syscall.SIGSTOP:
		p.mu.stopped = true
	case syscall.SIGCONT:
		p.mu.stopped = false
	}
	return p.mu.current, nil
}

// Kill sends SIGKILL and waits for the process to exit. It returns [ErrEnded] if the process is not
// running.
func (p *Process) Kill() error {
	run, err := p.signal(syscall.SIGKILL)
	if err == nil {
		<-run.Done()
	}
	return err
}

// pauseTimeout is how long a process may keep running after SIGSTOP. Stopping takes tens of
// milliseconds on a busy machine.
const pauseTimeout = 10 * time.Second

// Pause sends SIGSTOP. On Linux it waits until all threads have stopped; otherwise the history
// could show a paused process acting. It returns [ErrEnded] if the process is not running or exits
// in the meantime.
func (p *Process) Pause() error {
	run, err := p.signal(syscall.SIGSTOP)
	if err != nil {
		return err
	}
	for begin := time.Now(); !run.HasStopped(); time.Sleep(time.Millisecond) {
		switch {
		case !p.Runs():
			return fmt.Errorf("%s: %w", p.Name, ErrEnded)
		case !p.Stopped(): // another caller resumed it
			return nil
		case time.Since(begin) > pauseTimeout:
			return fmt.Errorf("%s is still running %v after SIGSTOP", p.Name, pauseTimeout)
		}
	}
	return nil
}

// Resume resumes a paused process. It returns [ErrEnded] if the process is not running.
func (p *Process) Resume() error {
	_, err := p.signal(syscall.SIGCONT)
	return err
}

// Stop shuts the process down gracefully with SIGTERM. If the process has not exited after timeout,
// Stop kills it and returns an error. It returns nil if the process is not running.
func (p *Process) Stop(timeout time.Duration) error {
	if _, err := p.signal(syscall.SIGCONT); errors.Is(err, ErrEnded) {
		return nil
	}
	run, err := p.signal(syscall.SIGTERM)
	if errors.Is(err, ErrEnded) {
		return nil
	}
	if err != nil {
		return err
	}
	select {
	case <-run.Done():
		return nil
	case <-time.After(timeout):
	}
	if err := p.Kill(); err != nil && !errors.Is(err, ErrEnded) {
		return err
	}
	return fmt.Errorf("%s did not exit within %v and was killed", p.Name, timeout)
}

// DumpStacks sends SIGQUIT, which makes a Go process dump its goroutine stacks to its log and exit.
// Use it to diagnose a stuck process.
func (p *Process) DumpStacks() error {
	if _, err := p.signal(syscall.SIGCONT); err != nil {
		return err
	}
	_, err := p.signal(syscall.SIGQUIT)
	return err
}

// Tail returns up to the given number of bytes from the end of the log.
func (p *Process) Tail(bytes int64) string { return child.Tail(p.Log, bytes) }
