// Package scratch creates temporary directories for build output, sockets and the data directories
// of child servers. A program removes its directory when it exits or is interrupted, but cannot if
// it is killed. Each directory name therefore contains the process ID, and the next call removes
// the directories of processes that no longer exist.
package scratch

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// New creates a directory in dir, or in [os.TempDir] if dir is empty. Its name consists of prefix,
// the process ID and a random number. prefix must not contain digits or glob characters. The caller
// removes the directory when it is done.
//
// New also removes directories with the same prefix whose process no longer exists. On Linux it
// first kills any process whose executable is in such a directory.
func New(dir, prefix string) (string, error) {
	if dir == "" {
		dir = os.TempDir()
	}
	old, err := filepath.Glob(filepath.Join(dir, prefix+"-*"))
	if err != nil {
		return "", err
	}
	for _, path := range old {
		var pid, rest int
		_, err := fmt.Sscanf(filepath.Base(path), prefix+"-%d-%d", &pid, &rest)
		ownerExited := err == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH)
		if ownerExited {
			killProcesses(path)
			_ = os.RemoveAll(path) // fails for another user's directory
		}
	}
	return os.MkdirTemp(dir, fmt.Sprintf("%s-%d-", prefix, os.Getpid()))
}

// killProcesses kills the processes whose executables are in folder.
func killProcesses(folder string) {
	links, _ := filepath.Glob("/proc/[0-9]*/exe") // the pattern is valid
	for _, link := range links {
		program, err := os.Readlink(link)
		if err != nil || !strings.HasPrefix(program, folder+"/") {
			continue
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(link))); err == nil {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}
