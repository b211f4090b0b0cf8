package faultcmd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/child"
)

// runInUserNamespace runs this command line again in a new user namespace, in which an ordinary user
// may create networks and mounts. A process with several threads cannot enter one itself. entered is
// false if the process needs no such namespace, or if the system refuses it.
func (f *runCmd) runInUserNamespace(ctx context.Context) (entered bool, err error) {
	if isPrivileged() { // as the subprocess is
		return false, nil
	}
	program, err := os.Executable()
	if err != nil {
		return false, err
	}
	runtime.LockOSThread() // Linux kills the subprocess when the thread that started it exits
	defer runtime.UnlockOSThread()

	// The subprocess has its own process group. It would otherwise get Ctrl-C from both the terminal
	// and this process, and a second signal skips the cleanup.
	p := exec.CommandContext(ctx, program, os.Args[1:]...)
	p.Stdout, p.Stderr, p.SysProcAttr = f.Out, f.Err, child.Attributes()
	p.Cancel = func() error { return p.Process.Signal(os.Interrupt) }
	p.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER
	p.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
	p.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	signal.Ignore(syscall.SIGTTOU) // it inherits that, and can then write to the terminal despite stty tostop
	if err := p.Start(); err != nil {
		f.Logf("cannot enter a user namespace: %v", err)
		return false, ctx.Err()
	}

	err = p.Wait()
	switch status := p.ProcessState.ExitCode(); {
	case status == 0:
		return true, nil
	case status > 0: // it has reported the cause, also of an interruption
		return true, cli.DuringShutdown(&cli.ExitError{Status: status})
	case ctx.Err() != nil: // the signal came before the subprocess could handle it
		return true, ctx.Err()
	}
	return true, fmt.Errorf("run in a user namespace: %w", err)
}

// isPrivileged reports whether the process is root's, or may create namespaces anyway. In a user
// namespace, root would lose its access to other users' files.
func isPrivileged() bool {
	var sets [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
	isAdmin := err == nil && sets[0].Effective&(1<<unix.CAP_SYS_ADMIN) != 0
	return isAdmin || os.Geteuid() == 0
}
