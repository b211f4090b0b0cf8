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

// init turns the process into a guard if berth has started it as one, and then never returns. Running the
// guard here instead of in main has three effects. The guard skips the rest of berth's initialization. Any
// binary that contains this package can be a guard, including a test. And the guard stays on the main thread,
// which matters because the kernel kills the command when the thread that started it exits.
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

// needsGuard reports whether berth should start the command through a guard. The guard finds the processes in
// /proc, so /proc must belong to berth's PID namespace. If berth is PID 1, it needs no guard, because the
// kernel kills all processes of the namespace when berth dies.
func needsGuard() bool { return procIsOwn() && os.Getpid() != 1 }

// runGuard is the main function of a guard. guard.go describes its protocol with berth.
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
	// The command has inherited berth's process group by now, so the guard can leave that group. It must, in
	// order to survive a SIGKILL to the group. The guard also leaves the session. Otherwise the kernel would
	// treat the guard like a shell, which can resume the group after a suspension.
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
		if hasChildren { // otherwise the guard exits now, and the kernel sends SIGCHLD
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
	// The last variable is the mark by which a Tree recognizes its processes. berth has appended it.
	tree := &Tree{mark: request.Env[len(request.Env)-1]}
	adoptOrphans()
	return tree, tree.startChild(&exec.Cmd{
		Path: request.Path, Dir: request.Dir, Args: request.Args, Env: request.Env,
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr,
		SysProcAttr: &syscall.SysProcAttr{Setpgid: request.HasOwnGroup},
	})
}

// surviveSignals makes the guard discard every signal that it can catch. It catches the signals instead of
// ignoring them, because the command would inherit an ignored signal. The guard forwards no signal: systemd
// signals every process of a unit, so the command would get its signal twice.
func surviveSignals() {
	// If berth's parent ignores one of these signals, the command must inherit that, so the guard does not
	// catch it. For any other signal, the Go runtime has already replaced the inherited setting.
	inheritable := []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU}
	dropped := make(chan os.Signal, 1)
	for sig := syscall.Signal(1); sig <= SignalMax; sig++ {
		staysIgnored := slices.Contains(inheritable, sig) && IgnoredByParent(sig)
		if !staysIgnored && sig != syscall.SIGURG && sig != syscall.SIGPROF { // the Go runtime uses these two
			signal.Notify(dropped, sig)
		}
	}
	// berth has started the guard with these signals blocked, and the command must not inherit that.
	blockedAtStart := suspendSignals()
	_ = unix.PthreadSigmask(unix.SIG_UNBLOCK, &blockedAtStart, nil)
}
