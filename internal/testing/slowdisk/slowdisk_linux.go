package slowdisk

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/internal/child"
)

// Delay is what a slow disk adds to each sync.
const Delay = 2 * time.Millisecond

// Role is the value of the flag -role with which Start runs this program. It must then call Serve
// with its standard input.
const Role = "slow-disk"

// Start filters the syncs of this thread and its future children, and starts the process that delays
// them. The filter cannot be removed, so the caller must lock its thread, and never unlock it.
func Start() (*child.Process, error) {
	const jumpIfEqual = unix.BPF_JMP | unix.BPF_JEQ
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jt: 2},
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("set no_new_privs: %w", err)
	}
	// Without the second flag, each of Go's preemption signals would restart the delay.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, fmt.Errorf("install a seccomp filter, which needs Linux 5.19: %w", errno)
	}
	listener := os.NewFile(fd, "seccomp listener")
	defer listener.Close()
	cmd := exec.Command("/proc/self/exe", "-role", Role)
	cmd.Stdin, cmd.Stderr, cmd.SysProcAttr = listener, os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return child.Start(cmd)
}

// seccompRequest and seccompResponse are seccomp_notif and seccomp_notif_resp of seccomp_unotify(2).
type (
	seccompRequest struct {
		id uint64
		_  [72]byte
	}
	seccompResponse struct {
		id    uint64
		_     [12]byte
		flags uint32
	}
)

// Serve lets each call that a seccomp listener reports continue after Delay. It waits in
// ppoll, because Go's timers can be a millisecond late.
func Serve(listener int32) error {
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0); err != nil {
		return err
	}
	type delayedCall struct {
		id  uint64
		due time.Time
	}
	var queue []delayedCall
	for {
		for ; len(queue) > 0 && !time.Now().Before(queue[0].due); queue = queue[1:] {
			response := seccompResponse{id: queue[0].id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			if _, err := seccompIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response)); err != nil {
				return fmt.Errorf("continue a sync: %w", err)
			}
		}
		var timeout *unix.Timespec
		if len(queue) > 0 {
			timeout = new(unix.NsecToTimespec(max(0, time.Until(queue[0].due).Nanoseconds())))
		}
		ready, err := unix.Ppoll([]unix.PollFd{{Fd: listener, Events: unix.POLLIN}}, timeout, nil)
		if err != nil && !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("wait for a sync: %w", err)
		}
		if ready <= 0 {
			continue
		}
		var request seccompRequest
		waiting, err := seccompIoctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&request))
		if err != nil {
			return fmt.Errorf("receive a sync: %w", err)
		}
		if waiting {
			queue = append(queue, delayedCall{request.id, time.Now().Add(Delay)})
		}
	}
}

// seccompIoctl receives or responds to a call. It reports false if the caller no longer waits.
func seccompIoctl(listener int32, request uintptr, argument unsafe.Pointer) (waiting bool, err error) {
	for {
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(argument)); errno {
		case unix.EINTR:
		case 0, unix.ENOENT:
			return errno == 0, nil
		default:
			return false, errno
		}
	}
}
