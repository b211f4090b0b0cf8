//go:build !linux

package child

import "syscall"

// Attributes puts a child in its own process group so that it does not receive Ctrl-C from the
// terminal.
func Attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// HasStopped cannot check on this platform, and assumes that the process has stopped.
func (p *Process) HasStopped() bool { return true }
