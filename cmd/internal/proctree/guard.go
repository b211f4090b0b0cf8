package proctree

import (
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
)

// This file is berth's side of the guard: a second process of berth's binary, which is the parent of
// the command, and kills the tree if berth dies. guard_linux.go has the guard's side.
//
// The two share a socket, which the kernel closes when berth dies:
//
//  1. berth sends a guardRequest.
//  2. The guard starts the command, and sends its pid, or a negative errno.
//  3. The guard sends the command's exit status.
//  4. The guard exits when it has no child left.
//
// After each child's exit, the guard sends SIGCHLD to berth, as the kernel would without a guard.

// guardName is the guard's name in ps. It lacks "berth", so that pkill -9 berth spares the guard.
const guardName = "tree-guard"

// guardRequest is the command to start. It is not in the guard's arguments, where pkill -f would match it.
type guardRequest struct {
	Path, Dir   string
	Args, Env   []string
	HasOwnGroup bool
}

// guard is the handle of that process. The zero value is a guard that does not run.
type guard struct {
	pid    int // zero unless it has yet to be reaped
	socket *os.File
}

// startGuard starts cmd below a new guard, and returns the command's pid.
func startGuard(cmd *exec.Cmd) (g guard, pid int, err error) {
	if cmd.Err != nil {
		return guard{}, 0, cmd.Err
	}
	if g, err = execGuard(cmd); err != nil {
		return guard{}, 0, fmt.Errorf("start %s: %v", guardName, err) // not wrapped, or the command would seem to be missing
	}
	request := guardRequest{Path: cmd.Path, Dir: cmd.Dir, Args: cmd.Args, Env: cmd.Env, HasOwnGroup: cmd.SysProcAttr.Setpgid}
	var response int32
	if err = gob.NewEncoder(g.socket).Encode(request); err == nil {
		err = binary.Read(g.socket, binary.NativeEndian, &response)
	}
	switch {
	case err != nil:
		err = fmt.Errorf("%s has exited: %v", guardName, err)
	case response < 0:
		err = &os.PathError{Op: "fork/exec", Path: cmd.Path, Err: syscall.Errno(-response)}
	default:
		return g, int(response), nil
	}
	g.dismiss()
	return guard{}, 0, err
}

// execGuard starts a guard with the standard files of cmd.
func execGuard(cmd *exec.Cmd) (guard, error) {
	// The guard's end keeps its number. ExtraFiles would replace descriptor 3, which berth's own parent
	// may have meant for the command.
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return guard{}, err
	}
	defer func() { _ = syscall.Close(ends[1]) }()
	syscall.CloseOnExec(ends[0]) // only the Tree starts processes, so none has inherited it
	socket := os.NewFile(uintptr(ends[0]), guardName)
	process := &exec.Cmd{
		Path: "/proc/self/exe", Args: []string{guardName, strconv.Itoa(ends[1])},
		Stdin: cmd.Stdin, Stdout: cmd.Stdout, Stderr: cmd.Stderr,
	}
	if err := startWithSuspendBlocked(process); err != nil {
		_ = socket.Close()
		return guard{}, err
	}
	g := guard{pid: process.Process.Pid, socket: socket}
	_ = process.Process.Release() // closes a handle; the Tree collects the exit status
	return g, nil
}

// commandStatus returns the command's exit status if the guard has just reported it. It does not block.
func (g *guard) commandStatus() (status int, ok bool) {
	if g.pid == 0 {
		return 0, false
	}
	var message [1]byte
	n, _, _ := syscall.Recvfrom(int(g.socket.Fd()), message[:], syscall.MSG_DONTWAIT)
	return int(message[0]), n == 1
}

// dismiss kills and reaps the guard, which leaves its children running.
func (g *guard) dismiss() {
	if g.pid == 0 {
		return
	}
	_ = syscall.Kill(g.pid, syscall.SIGKILL)
	for {
		if _, err := syscall.Wait4(g.pid, nil, 0, nil); !errors.Is(err, syscall.EINTR) {
			break
		}
	}
	g.recordExit()
}

func (g *guard) recordExit() {
	_ = g.socket.Close()
	*g = guard{}
}
