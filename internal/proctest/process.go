package proctest

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"time"

	"github.com/berth/berth/internal/child"
)

// Process is a command of a [Lab]. The test may change Cmd before it calls Start.
type Process struct {
	Cmd  *exec.Cmd
	Name string

	lab *Lab
	run *child.Process
}

// Command prepares a process that appends its output to NAME.log.
func (l *Lab) Command(name string, args ...string) *Process {
	l.T.Helper()
	log, err := os.OpenFile(l.Path(name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	l.Must(err)
	l.T.Cleanup(func() { _ = log.Close() })
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = l.Dir
	// No process may use the developer's current context.
	cmd.Env = append(child.Environment(), l.mark, "XDG_CONFIG_HOME="+l.Path("config"))
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = child.Attributes()
	return &Process{Cmd: cmd, Name: name, lab: l}
}

// Berth is like [Lab.Command], for a command of berth.
func (l *Lab) Berth(name string, args ...string) *Process {
	l.T.Helper()
	if l.Binary == "" {
		l.Binary = Binary(l.T)
	}
	return l.Command(name, append([]string{l.Binary}, args...)...)
}

// Output runs a command of berth, and returns its standard output and error, and its exit status.
func (l *Lab) Output(args ...string) (output string, status int) {
	l.T.Helper()
	var out strings.Builder
	p := l.Berth("command", args...)
	p.Cmd.Stdout, p.Cmd.Stderr = &out, &out
	status = p.Start().Status()
	return out.String(), status
}

// Start starts the process, and returns it. On Linux, it dies even if the test binary is killed.
func (p *Process) Start() *Process {
	p.lab.T.Helper()
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // or another goroutine could lock the thread, and end it
		defer runtime.UnlockOSThread()
		err := p.StartOnThisThread()
		run := p.run
		started <- err
		if err == nil {
			<-run.Done()
		}
	}()
	p.lab.Must(<-started)
	return p
}

// StartOnThisThread starts the process in the namespaces of the calling thread. The process dies
// with that thread.
func (p *Process) StartOnThisThread() (err error) {
	if p.run, err = child.Start(p.Cmd); err == nil {
		p.lab.mu.Lock()
		defer p.lab.mu.Unlock()
		p.lab.children = append(p.lab.children, p.run)
	}
	return err
}

// Restart waits for the process to exit, and runs its command line again, followed by args.
func (p *Process) Restart(args ...string) {
	p.lab.T.Helper()
	p.Status()
	env := p.Cmd.Env
	p.Cmd = p.lab.Command(p.Name, append(p.Cmd.Args, args...)...).Cmd
	p.Cmd.Env = env
	p.Start()
}

// PID returns the process ID.
func (p *Process) PID() int { return p.run.PID() }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.run.Done() }

// Signal sends a signal to the process, which must be running.
func (p *Process) Signal(s os.Signal) {
	p.lab.T.Helper()
	p.lab.Must(p.run.Signal(s))
}

// Kill kills the process if it is running, and waits for it.
func (p *Process) Kill() { _ = p.run.Kill() }

// Status waits for the process to exit, and returns its exit status, or -1 after a signal.
func (p *Process) Status() int {
	p.lab.T.Helper()
	select {
	case <-p.Done():
	case <-time.After(Timeout):
		p.lab.T.Fatalf("%s is still running after %v", p.Name, Timeout)
	}
	return p.run.State().ExitCode()
}

// Log returns the output of all processes with this name.
func (p *Process) Log() string { return p.lab.Read(p.Name + ".log") }

// AwaitOutput waits until the log contains text.
func (p *Process) AwaitOutput(text string) {
	p.lab.T.Helper()
	p.await("printed "+text, func() bool { return strings.Contains(p.Log(), text) })
}

// await is like [Await], but fails as soon as the process has exited.
func (p *Process) await(what string, done func() bool) {
	p.lab.T.Helper()
	Await(p.lab.T, p.Name+" has not "+what, func() bool {
		exited := p.run.Exited()
		ok := done()
		if exited && !ok {
			p.lab.T.Fatalf("%s ended with %v, and has not %s", p.Name, p.run.State(), what)
		}
		return ok
	})
}
