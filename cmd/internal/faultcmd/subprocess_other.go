//go:build !linux

package faultcmd

import "syscall"

// subprocessAttributes gives a child its own process group, so that only its parent receives
// Ctrl-C.
func subprocessAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
