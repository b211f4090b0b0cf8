//go:build !linux

package lockjob

import (
	"os/signal"
	"syscall"
)

// childAttributes returns nil, because only Linux can signal a child when its parent exits.
func childAttributes() *syscall.SysProcAttr { return nil }

// The following functions need Linux. Without them, a processTree tracks only its command.

func adoptOrphans()            {}
func listProcesses() []process { return nil }
func isListed(int) bool        { return false }
func hasEnv(int, string) bool  { return false }
func ignoreReservedSignals()   {}

// ignoredByParent reports whether berth was started with sig ignored.
func ignoredByParent(sig syscall.Signal) bool { return signal.Ignored(sig) }
