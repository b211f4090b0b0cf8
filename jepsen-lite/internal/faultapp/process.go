package faultapp

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// markVariable is in the environment of each process of a run, as RUN/NAME/. A process group would
// not find them all: an agent's service has its own, and so may the children of a wrapper.
const markVariable = "FAULT_APP_PROCESS="

// killTimeout is how long a process may take to exit after SIGKILL, for which it needs CPU time.
const killTimeout = time.Minute

// processes starts the processes of a run, and makes sure that none outlives it.
type processes struct {
	mark    string
	machine *procs.Machine
	sweeper *child.Process
	alive   io.Closer // the sweeper's input, which also closes if this process is killed
}

func newProcesses(binary string) (p *processes, err error) {
	p = &processes{mark: rand.Text()}
	cmd := exec.Command(binary, "fault", "sweep", p.mark)
	cmd.Env = child.Environment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // out of reach of Ctrl-C
	if p.alive, err = cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if p.sweeper, err = child.Start(cmd); err != nil {
		return nil, err
	}
	p.machine = procs.OpenMachine()
	return p, nil
}

// Sweep waits until parent ends, and then kills the processes of the run with the given mark.
func Sweep(parent io.Reader, mark string) error {
	_, _ = io.Copy(io.Discard, parent) // an error also means that the parent is gone
	return killMarked(mark + "/")
}

// close kills all processes.
func (p *processes) close() error {
	err := killMarked(p.mark + "/")
	p.machine.Close()
	_ = p.alive.Close()
	<-p.sweeper.Done()
	return err
}

func (p *processes) markOf(name string) string { return p.mark + "/" + name + "/" }

// command returns a command that cannot find the user's own cluster.
func (p *processes) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(child.Environment(), "BERTH_CONTEXT=none", markVariable+p.markOf(name))
	cmd.SysProcAttr = child.Attributes()
	return cmd
}

// process is a command and its descendants. It can be restarted.
type process struct {
	name, log string
	args, env []string
	all       *processes
	current   *child.Process // nil before the first start
}

func (p *process) start() error {
	cmd := p.all.command(context.Background(), p.name, p.args...)
	cmd.Env = append(cmd.Env, p.env...)
	return p.all.machine.Do(func() (err error) {
		p.current, err = child.StartLogged(cmd, p.log)
		return err
	})
}

func (p *process) running() bool { return p.current != nil && !p.current.Exited() }

// gone reports whether the descendants have exited too. A wrapper may exit before its service has saved.
func (p *process) gone() bool { return !p.running() && len(findMarked(p.all.markOf(p.name))) == 0 }

// signal signals the process group. That includes the children of a wrapper, but not an agent's service.
func (p *process) signal(s syscall.Signal) {
	if p.current != nil {
		_ = syscall.Kill(-p.current.PID(), s) // the group may be empty
	}
}

// kill kills the process and its descendants, and waits for them.
func (p *process) kill() error {
	if p.current == nil {
		return nil
	}
	err := killMarked(p.all.markOf(p.name))
	p.signal(syscall.SIGKILL) // for systems without /proc
	if err == nil {
		_ = p.current.Kill() // it has probably exited
	}
	return err
}

// killMarked repeats its search, because a process may fork in the meantime.
func killMarked(mark string) error {
	for begin := time.Now(); ; time.Sleep(pollInterval) {
		pids := findMarked(mark)
		if len(pids) == 0 {
			return nil
		}
		if time.Since(begin) > killTimeout {
			return fmt.Errorf("cannot kill the processes %v", pids)
		}
		for _, pid := range pids {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited
		}
	}
}

// findMarked returns the processes whose mark has the given prefix, and their descendants, which may
// have changed their environment. Without /proc it finds none.
func findMarked(prefix string) (pids []int) {
	all, _ := procfs.AllProcs()
	unmarked := map[int][]int{} // by parent
	for _, p := range all {
		environment, _ := p.Environ() // empty if p has exited, or belongs to another user
		if slices.ContainsFunc(environment, func(e string) bool { return strings.HasPrefix(e, markVariable+prefix) }) {
			pids = append(pids, p.PID)
		} else if stat, err := p.Stat(); err == nil {
			unmarked[stat.PPID] = append(unmarked[stat.PPID], p.PID)
		}
	}
	for i := 0; i < len(pids); i++ {
		pids = append(pids, unmarked[pids[i]]...)
	}
	return pids
}
