package localcluster

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/berth/berth/internal/safetext"
)

// alive reports whether a process with the given pid exists.
func alive(pid int) bool {
	err := syscall.Kill(pid, 0)
	return err == nil || errors.Is(err, syscall.EPERM)
}

// Process is a server or demo member that this process started.
type Process struct {
	Name string
	// Args is the command line, starting with the binary.
	Args        []string
	log         string
	pipe        *os.File   // reaches EOF when the parent exits; nil if the process is detached
	reservation []*os.File // keeps the cluster's ports reserved while the process runs
	cmd         *exec.Cmd
	done        chan struct{}
	err         error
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
	out, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { _ = out.Close() }()
	cmd := exec.Command(p.Args[0], p.Args[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = Environment()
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
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	p.cmd, p.done = cmd, make(chan struct{})
	go func(done chan struct{}) {
		p.err = cmd.Wait()
		close(done)
	}(p.done)
	return nil
}

// Environment returns this process's environment without the BERTH_ variables, which would set the
// flags of a subprocess.
func Environment() []string {
	var env []string
	for _, e := range os.Environ() {
		if !strings.HasPrefix(e, "BERTH_") {
			env = append(env, e)
		}
	}
	return env
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Kill sends SIGKILL and waits until the process has exited.
func (p *Process) Kill() error {
	if err := p.cmd.Process.Kill(); err != nil {
		return fmt.Errorf("kill %s: %w", p.Name, err)
	}
	<-p.done
	return nil
}

// exited reports whether the process has exited.
func (p *Process) exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// terminateAll sends SIGTERM to the processes and waits for them. It kills those that are still
// running at the deadline.
func terminateAll(list []*Process, deadline time.Time) {
	for _, p := range list {
		_ = p.cmd.Process.Signal(syscall.SIGTERM)
	}
	for _, p := range list {
		select {
		case <-p.done:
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
	return fmt.Errorf("%s %w (%v); last lines of %s:\n%s", p.Name, ErrExited, p.cmd.ProcessState, p.log, tail(p.log))
}

// tail returns the last lines of a file, indented.
func tail(path string) string {
	const last = 2000
	f, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = f.Close() }()
	if i, err := f.Stat(); err == nil && i.Size() > last {
		if _, err := f.Seek(-last, io.SeekEnd); err != nil {
			return err.Error()
		}
	}
	b, err := io.ReadAll(f)
	if err != nil {
		return err.Error()
	}
	return "    " + strings.ReplaceAll(strings.TrimSpace(string(b)), "\n", "\n    ")
}

// executable returns the path of the running binary.
func executable() (string, error) {
	path, err := os.Executable()
	if err != nil {
		return "", fmt.Errorf("find the berth binary: %w", err)
	}
	return filepath.Clean(path), nil
}
