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

// If berth is killed, the command and its descendants must not keep running. So berth starts the command
// through a guard: a second process of berth's binary, which is the command's parent, and kills the whole
// tree if berth dies. This file is berth's side, and guard_linux.go is the guard's side.
//
// berth and the guard share a socket. The kernel closes berth's end when berth dies, which is how the guard
// notices. The protocol on the socket is:
//
//  1. berth sends a guardRequest.
//  2. The guard starts the command, and sends the command's pid, or a negative errno.
//  3. When the command exits, the guard sends its exit status.
//  4. The guard exits when it has no child left.
//
// Whenever a child of the guard exits, the guard sends SIGCHLD to berth, as the kernel would if berth were
// the parent.

// guardName is the guard's name in ps. The name does not contain "berth", so that pkill -9 berth spares the
// guard, which can then kill the tree.
const guardName = "tree-guard"

// guardRequest describes the command to start. berth sends it over the socket instead of passing it as the
// guard's arguments, because a pkill -f for the command would otherwise match the guard too.
type guardRequest struct {
	Path, Dir   string
	Args, Env   []string
	HasOwnGroup bool
}

// guard is berth's handle of the guard process. The zero value means that no guard is running.
type guard struct {
	pid    int // zero once the guard has been reaped
	socket *os.File
}

// startGuard starts cmd below a new guard, and returns the command's pid.
func startGuard(cmd *exec.Cmd) (g guard, pid int, err error) {
	if cmd.Err != nil {
		return guard{}, 0, cmd.Err
	}
	if g, err = execGuard(cmd); err != nil {
		// The error is not wrapped, because the caller would take a missing file for a missing command.
		return guard{}, 0, fmt.Errorf("start %s: %v", guardName, err)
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
	// The guard inherits its end of the socket under whatever number that has, and gets the number as an
	// argument. Cmd.ExtraFiles would put the socket at descriptor 3, and so replace a descriptor that berth's
	// own parent may have meant for the command.
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return guard{}, err
	}
	defer func() { _ = syscall.Close(ends[1]) }()
	// Only the Tree starts processes, so no child can have inherited berth's end before this call.
	syscall.CloseOnExec(ends[0])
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

// dismiss kills and reaps the guard. The guard's children keep running.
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

// recordExit resets g after the guard has been reaped.
func (g *guard) recordExit() {
	_ = g.socket.Close()
	*g = guard{}
}
