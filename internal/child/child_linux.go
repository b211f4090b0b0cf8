package child

import (
	"syscall"

	"golang.org/x/sys/unix"
)

// Attributes makes a child die with the thread that starts it, and puts it in its own process group
// so that it does not receive Ctrl-C from the terminal.
func Attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// HasStopped reports whether a signal has stopped all threads of the process.
func (p *Process) HasStopped() bool {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, p.PID(), &info, unix.WSTOPPED|unix.WNOHANG|unix.WNOWAIT, nil)
	return err == nil && info.Signo != 0
}
