package proctree

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// shells are the names of the known shells. A shell runs a trap only between two commands, and then continues
// its script.
var shells = []string{"sh", "ash", "bash", "busybox", "dash", "ksh", "ksh93", "mksh", "zsh"}

// IsShellWithTrap reports whether p is a shell that handles SIGTERM.
func (p Process) IsShellWithTrap() bool {
	if !p.caught.has(syscall.SIGTERM) {
		return false
	}
	path, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", p.pid)) // empty for another user's process
	path = strings.TrimSuffix(path, " (deleted)")              // the file was replaced, as in an upgrade
	return slices.Contains(shells, filepath.Base(path))
}
