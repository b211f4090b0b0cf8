package faultcmd

import "syscall"

// subprocessAttributes returns attributes that make Linux kill a child when the thread that started
// it exits. The child gets its own process group, so that only its parent receives Ctrl-C.
func subprocessAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
