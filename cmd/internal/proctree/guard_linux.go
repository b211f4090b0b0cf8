package proctree

import (
	"encoding/binary"
	"encoding/gob"
	"errors"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// A guard never reaches main. So it skips the rest of berth's initialization, and any binary with
// this package can be one. It also stays on the main thread, whose exit would kill the command.
func init() {
	if len(os.Args) != 2 || os.Args[0] != guardName {
		return
	}
	if fd, err := strconv.Atoi(os.Args[1]); err == nil {
		syscall.CloseOnExec(fd)
		runGuard(os.NewFile(uintptr(fd), "berth"))
	}
	syscall.Exit(0) // with the race detector, os.Exit would first sleep for a second
}

// needsGuard reports whether a guard can and must kill the tree if berth dies. It finds the processes
// in /proc. If PID 1 dies, the kernel kills them.
func needsGuard() bool { return procIsOwn() && os.Getpid() != 1 }

// runGuard is the life of a guard, as guard.go describes it.
func runGuard(socket *os.File) {
	berth := os.Getppid()
	surviveSignals()
	_ = os.WriteFile("/proc/self/comm", []byte(guardName), 0) // or ps would show "exe"
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)

	tree, err := startRequested(socket)
	if err != nil {
		errno, ok := errors.AsType[syscall.Errno](err)
		if !ok {
			errno = syscall.EINVAL
		}
		_ = binary.Write(socket, binary.NativeEndian, -int32(errno))
		return
	}
	// The command has inherited berth's process group. The guard leaves it, to survive a SIGKILL to that
	// group. It leaves the session too, or the kernel would take it for a shell that can resume the group.
	_, _ = syscall.Setsid()
	_ = binary.Write(socket, binary.NativeEndian, int32(tree.pid)) // fails only if berth has died

	berthDied := make(chan struct{})
	go func() {
		_, _ = io.Copy(io.Discard, socket)
		close(berthDied)
	}()
	for hasChildren := true; hasChildren; {
		select {
		case <-berthDied:
			_ = tree.Kill() // no process is left to report a failure to
			return
		case <-children:
		}
		wasRunning := !tree.Exited
		hasChildren = tree.Reap()
		if wasRunning && tree.Exited {
			_, _ = socket.Write([]byte{byte(tree.Status)})
		}
		if hasChildren { // otherwise the guard's own exit sends it
			_ = syscall.Kill(berth, syscall.SIGCHLD)
		}
	}
}

// startRequested starts the command that berth sends.
func startRequested(socket io.Reader) (*Tree, error) {
	var request guardRequest
	if err := gob.NewDecoder(socket).Decode(&request); err != nil {
		return nil, err
	}
	// berth has appended the mark.
	tree := &Tree{mark: request.Env[len(request.Env)-1]}
	adoptOrphans()
	return tree, tree.startChild(&exec.Cmd{
		Path: request.Path, Dir: request.Dir, Args: request.Args, Env: request.Env,
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		SysProcAttr: &syscall.SysProcAttr{Setpgid: request.HasOwnGroup},
	})
}

// surviveSignals drops all signals, without a change to what the command inherits. The guard forwards
// none, because systemd signals every process, and the command would get its signal twice.
func surviveSignals() {
	// Of the signals that are ignored at its start, Go leaves only these so.
	inheritable := []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU}
	dropped := make(chan os.Signal, 1)
	for sig := syscall.Signal(1); sig <= SignalMax; sig++ {
		staysIgnored := slices.Contains(inheritable, sig) && IgnoredByParent(sig)
		if !staysIgnored && sig != syscall.SIGURG && sig != syscall.SIGPROF { // the Go runtime uses these two
			signal.Notify(dropped, sig)
		}
	}
	blockedAtStart := suspendSignals()
	_ = unix.PthreadSigmask(unix.SIG_UNBLOCK, &blockedAtStart, nil)
}
