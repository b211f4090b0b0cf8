package service

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/berth/berth/cmd/internal/proctree"
)

// pollInterval is how often the agent lists the processes of a service that it stops.
const pollInterval = 20 * time.Millisecond

// osProcess implements [Process]. One goroutine owns the tree.
type osProcess struct {
	terminate, kill context.CancelFunc
	gone            chan struct{} // closed when no process is left, or err is set
	err             error         // names the processes that could not be killed
}

func (p *osProcess) Terminate() { p.terminate() }
func (p *osProcess) Kill()      { p.kill() }

func (p *osProcess) Wait() error {
	<-p.gone
	return p.err
}

// startProcess starts a command. If the command exits before it gets a signal, startProcess calls
// onExit and kills the rest of the tree.
func startProcess(command, env []string, signalDelay time.Duration, onExit func(status int)) (*osProcess, error) {
	terminated, terminate := context.WithCancel(context.Background())
	killed, kill := context.WithCancel(context.Background())
	p := &osProcess{terminate: terminate, kill: kill, gone: make(chan struct{})}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // see proctree.Start
		defer close(p.gone)
		children := make(chan os.Signal, 1)
		signal.Notify(children, syscall.SIGCHLD)
		defer signal.Stop(children)
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Env = append(cmd.Environ(), env...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		// In its own group, the service does not get the terminal's Ctrl-C before its keys are saved.
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		tree, err := proctree.Start(cmd, "BERTH_AGENT_RUN")
		started <- err
		if err != nil {
			return
		}
		watchTree(tree, children, terminated.Done(), killed.Done(), signalDelay, onExit)
		if err := tree.Kill(); err != nil {
			p.err = fmt.Errorf("cannot kill the service: %w", err)
		}
	}()
	return p, <-started
}

// watchTree reaps children, and returns when the tree has exited after SIGTERM, or must be killed.
func watchTree(
	tree *proctree.Tree,
	children <-chan os.Signal,
	terminate,
	kill <-chan struct{},
	signalDelay time.Duration,
	onExit func(int),
) {
	for {
		select {
		case <-children:
			tree.Reap()
			if tree.Exited {
				onExit(tree.Status)
				return
			}
		case <-terminate:
			terminateTree(tree, signalDelay, kill)
			return
		case <-kill:
			return
		}
	}
}

// terminateTree sends SIGTERM to the processes, and waits until they have exited or kill is closed.
// It leaves alone those that start later, which may be part of the service's shutdown.
//
// A wrapper such as npm passes the signal on, and many programs exit at once at a second one. So a
// process gets the signal only when its parent has exited, or after signalDelay.
func terminateTree(tree *proctree.Tree, signalDelay time.Duration, kill <-chan struct{}) {
	left, running := tree.Remaining()
	begin, termination := time.Now(), proctree.NewTermination(left)
	for ; running; left, running = tree.Remaining() {
		if time.Since(begin) < signalDelay {
			left = proctree.Roots(left)
		}
		termination.Signal(left)
		select {
		case <-kill:
			return
		case <-time.After(pollInterval):
		}
	}
}
