package procs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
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
		current *execution
		stopped bool
		signals int
	}
}

// execution is one run of a Process, from start to exit.
type execution struct {
	cmd  *exec.Cmd
	done chan struct{}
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
	out, err := os.OpenFile(p.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }()
	cmd := exec.Command(p.Args[0], p.Args[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(Environment(), p.Env...)
	cmd.SysProcAttr = attributes()
	if err := p.Site.Do(cmd.Start); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	l := &execution{cmd, make(chan struct{})}
	p.mu.current, p.mu.stopped = l, false
	go func() {
		_ = cmd.Wait() // the exit status is in cmd.ProcessState
		close(l.done)
	}()
	return nil
}

// Environment returns the current environment without the BERTH_ variables, which would set flags
// in child processes.
func Environment() []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "BERTH_") {
			env = append(env, e)
		}
	}
	return env
}

func (p *Process) runningLocked() bool {
	if p.mu.current == nil {
		return false
	}
	select {
	case <-p.mu.current.done:
		return false
	default:
		return true
	}
}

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
	return p.mu.current.cmd.Process.Pid
}

// Done returns a channel that is closed when the latest run exits, or nil before the first Start.
func (p *Process) Done() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.current == nil {
		return nil
	}
	return p.mu.current.done
}

// How describes how the latest run exited, such as "exit status 0" or "signal: killed". It returns
// "" if the process has not exited.
func (p *Process) How() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.current == nil || p.runningLocked() {
		return ""
	}
	return p.mu.current.cmd.ProcessState.String()
}

// signal sends s to the running process and returns the execution that received it.
func (p *Process) signal(s syscall.Signal) (*execution, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.runningLocked() {
		return nil, fmt.Errorf("%s: %w", p.Name, ErrEnded)
	}
	if err := p.mu.current.cmd.Process.Signal(s); err != nil {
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
	l, err := p.signal(syscall.SIGKILL)
	if err == nil {
		<-l.done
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
	l, err := p.signal(syscall.SIGSTOP)
	if err != nil {
		return err
	}
	for begin := time.Now(); !hasStopped(l.cmd.Process.Pid); time.Sleep(time.Millisecond) {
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
	l, err := p.signal(syscall.SIGTERM)
	if errors.Is(err, ErrEnded) {
		return nil
	}
	if err != nil {
		return err
	}
	t := time.NewTimer(timeout)
	defer t.Stop()
	select {
	case <-l.done:
		return nil
	case <-t.C:
	}
	if err := p.Kill(); err != nil && !errors.Is(err, ErrEnded) {
		return err
	}
	return fmt.Errorf("%s did not exit within %v and was killed", p.Name, timeout)
}

// Ask sends SIGQUIT, which makes a Go process dump its goroutine stacks to its log and exit. Use it
// to diagnose a stuck process.
func (p *Process) Ask() error {
	if _, err := p.signal(syscall.SIGCONT); err != nil {
		return err
	}
	_, err := p.signal(syscall.SIGQUIT)
	return err
}

// Tail returns up to the given number of bytes from the end of the log.
func (p *Process) Tail(bytes int64) string {
	b, err := readTail(p.Log, bytes)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(string(b))
}
