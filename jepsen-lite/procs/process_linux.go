package procs

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// attributes makes a child die with its parent, and puts it in its own process group so that it
// does not receive Ctrl-C from the terminal.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// hasStopped reports whether a signal has stopped all threads of a child process.
func hasStopped(pid int) bool {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, pid, &info, unix.WSTOPPED|unix.WNOHANG|unix.WNOWAIT, nil)
	return err == nil && info.Signo != 0
}
