package localcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/safetext"
)

// alive reports whether a process with the given pid exists.
func alive(pid int) bool {
	err := syscall.Kill(pid, 0)
	return err == nil || errors.Is(err, syscall.EPERM)
}

// Process is a server or demo member that this process started.
type Process struct {
	*child.Process // the latest run

	Name string
	// Args is the command line, starting with the binary.
	Args        []string
	log         string
	pipe        *os.File   // reaches EOF when the parent exits; nil if the process is detached
	reservation []*os.File // keeps the cluster's ports reserved while the process runs
}

// logBytesMax is the size above which a log is rotated at the next start.
const logBytesMax = 16 << 20

// start starts the process. It may be called again after the process has exited.
func (p *Process) start() error {
	if i, err := os.Stat(p.log); err == nil && i.Size() > logBytesMax {
		if err := os.Rename(p.log, p.log+".old"); err != nil {
			return err
		}
	}
	cmd := exec.Command(p.Args[0], p.Args[1:]...)
	cmd.Env = child.Environment()
	// With its own process group, the process does not receive Ctrl-C. The parent does, and stops
	// the members before the servers.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if p.pipe != nil {
		cmd.Args = append(cmd.Args, "--until-eof", "3")
		cmd.ExtraFiles = []*os.File{p.pipe}
	} else {
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	}
	cmd.ExtraFiles = append(cmd.ExtraFiles, p.reservation...)
	started, err := child.StartLogged(cmd, p.log)
	if err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	p.Process = started
	return nil
}

// terminateAll sends SIGTERM to the processes and waits for them. It kills those that are still
// running at the deadline.
func terminateAll(list []*Process, deadline time.Time) {
	for _, p := range list {
		_ = p.Signal(syscall.SIGTERM)
	}
	for _, p := range list {
		select {
		case <-p.Done():
		case <-time.After(time.Until(deadline)):
			_ = p.Kill()
		}
	}
}

// Command returns the process's command line, quoted for a shell.
func (p *Process) Command() string { return Command(p.Args) }

// Command joins args into a command line, quoted for a shell.
func Command(args []string) string {
	quoted := make([]string, len(args))
	for i, a := range args {
		quoted[i] = safetext.Shell(a)
	}
	return strings.Join(quoted, " ")
}

// ErrExited means that a process exited unexpectedly.
var ErrExited = errors.New("exited")

// exitError describes an unexpected exit, with the last lines of the process's log.
func (p *Process) exitError() error {
	return fmt.Errorf("%s %w (%v); last lines of %s:\n%s", p.Name, ErrExited, p.State(), p.log, tail(p.log))
}

// tail returns the last lines of a file, indented.
func tail(path string) string {
	return "    " + strings.ReplaceAll(child.Tail(path, 2000), "\n", "\n    ")
}

// executable returns the path of the running binary.
func executable() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find the berth binary: %w", err)
	}
	return filepath.Clean(path), nil
}
