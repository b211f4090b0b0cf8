//go:build !linux

package procs

import "syscall"

// attributes puts a child in its own process group so that it does not receive Ctrl-C from the
// terminal.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// hasStopped cannot check on this platform, and assumes that the process has stopped.
func hasStopped(int) bool { return true }
