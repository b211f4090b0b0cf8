//go:build !linux

package main

import (
	"os/signal"
	"syscall"
)

// childAttributes are none: the system does not tell a child that the process that started it has died.
func childAttributes() *syscall.SysProcAttr { return nil }

// groupAttributes give a child a process group of its own: Ctrl-C is its parent's.
func groupAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// The following functions need Linux. Without them, a processTree tracks only its command.

func adoptOrphans()            {}
func listProcesses() []process { return nil }
func isListed(int) bool        { return false }
func hasEnv(int, string) bool  { return false }
func ignoreReservedSignals()   {}

// ignoredByParent reports whether berth was started with sig ignored.
func ignoredByParent(sig syscall.Signal) bool { return signal.Ignored(sig) }
