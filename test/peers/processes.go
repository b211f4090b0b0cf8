//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/freeport"
)

// processes are the child processes of one system. They die with this process.
type processes struct {
	dir     string
	running map[string]*child.Process // by name
	ports   *freeport.Ports
}

// newProcesses reserves three ports for each of three servers.
func newProcesses(dir string) (*processes, error) {
	ports, err := freeport.Take(3 * 3)
	return &processes{dir: dir, running: map[string]*child.Process{}, ports: ports}, err
}

// Processes returns p, for the systems that embed it.
func (p *processes) Processes() *processes { return p }

// address returns one of a server's three addresses. Both arguments count from 0.
func (p *processes) address(server, port int) string {
	return fmt.Sprintf("127.0.0.1:%d", p.port(server, port))
}

func (p *processes) port(server, port int) int { return p.ports.First + 3*server + port }

// start starts a process and writes its output to name.log.
func (p *processes) start(name, program string, args ...string) error {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.SysProcAttr = p.dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	c, err := child.StartLogged(cmd, filepath.Join(p.dir, name+".log"))
	if err != nil {
		return fmt.Errorf("%w; make peers installs what is missing", err)
	}
	p.running[name] = c
	return nil
}

// kill sends SIGKILL to a process and waits for it.
func (p *processes) kill(name string) error {
	c := p.running[name]
	if c == nil {
		return fmt.Errorf("no process is named %q", name)
	}
	delete(p.running, name)
	return c.Kill()
}

// pause sends SIGSTOP to a process and waits until all its threads have stopped.
func (p *processes) pause(name string) error {
	c := p.running[name]
	if c == nil {
		return fmt.Errorf("no process is named %q", name)
	}
	if err := c.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	var status syscall.WaitStatus
	_, err := syscall.Wait4(c.PID(), &status, syscall.WUNTRACED, nil)
	return err
}

// resume sends SIGCONT to a paused process.
func (p *processes) resume(name string) error { return p.running[name].Signal(syscall.SIGCONT) }

// terminate sends SIGTERM to a running process, and waits up to a minute for its exit.
func (p *processes) terminate(ctx context.Context, name string) error {
	c := p.running[name]
	if err := c.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	select {
	case <-c.Done():
		delete(p.running, name)
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s has not exited: %w", name, ctx.Err())
	}
}

// Close kills all processes.
func (p *processes) Close() {
	for name := range p.running {
		_ = p.kill(name)
	}
	p.ports.Close()
}

// checkRunning returns an error if a process has exited by itself.
func (p *processes) checkRunning() error {
	for name, c := range p.running {
		if c.Exited() {
			return fmt.Errorf("%s has exited: %v", name, c.State())
		}
	}
	return nil
}

// cpu returns the CPU time that this process and its running children have used.
func (p *processes) cpu() time.Duration { return cpuOf(os.Getpid()) + p.childCPU() }

// childCPU returns the CPU time that the running children have used.
func (p *processes) childCPU() (sum time.Duration) {
	for _, c := range p.running {
		sum += cpuOf(c.PID())
	}
	return sum
}

// cpuOf returns the CPU time that a process has used, or zero if it has exited. It reads the clock of
// clock_getcpuclockid(3), because the 10 ms steps of /proc are too coarse for an idle process.
func cpuOf(pid int) time.Duration {
	const schedulerClock = 2
	var t unix.Timespec
	_ = unix.ClockGettime(int32(^pid<<3|schedulerClock), &t)
	return time.Duration(t.Nano())
}

var voluntarySwitches = regexp.MustCompile(`(?m)^voluntary_ctxt_switches:\s*(\d+)`)

// wakeUps returns how often the threads of the running children have slept.
func (p *processes) wakeUps() (sum int) {
	for _, c := range p.running {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", c.PID())) // the pattern is valid
		for _, path := range threads {
			status, _ := os.ReadFile(path) // the thread may have exited
			if match := voluntarySwitches.FindSubmatch(status); match != nil {
				n, _ := strconv.Atoi(string(match[1]))
				sum += n
			}
		}
	}
	return sum
}

// resident returns the resident memory of a process in bytes.
func (p *processes) resident(name string) int64 {
	const residentPages = 24
	return stat(p.running[name].PID(), residentPages) * int64(os.Getpagesize())
}

// stat returns a field of /proc/pid/stat, numbered as in proc(5). It returns zero if the process has
// exited.
func stat(pid, number int) int64 {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	fields := bytes.Fields(b[bytes.LastIndexByte(b, ')')+1:]) // the second field may contain spaces
	n, _ := strconv.ParseInt(string(fields[number-3]), 10, 64)
	return n
}

// binary returns the path of a program that make peers has built.
func binary(name string) string { return filepath.Join(*built, name) }

// inTempDir calls f with an empty directory, and removes it afterwards.
func inTempDir(f func(dir string) error) error {
	dir, err := os.MkdirTemp("", "peers-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	return f(dir)
}

// awaitReady retries check for up to a minute, until it succeeds.
func awaitReady(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		attempt, end := context.WithTimeout(ctx, 2*time.Second)
		err := check(attempt)
		end()
		if err == nil {
			return nil
		}
		if !ctxtime.Wait(ctx, 100*time.Millisecond) {
			return fmt.Errorf("not ready in time: %w", err)
		}
	}
}
