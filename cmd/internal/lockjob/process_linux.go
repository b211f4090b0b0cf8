package lockjob

import (
	"bytes"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// childAttributes returns attributes that make Linux kill a child when its parent exits.
func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }

// adoptOrphans makes berth the parent of any descendant whose own parent exits. If the system
// rejects that, processTree still finds the orphans that have kept their environment.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// listProcesses returns the processes that /proc shows. It returns none if /proc is missing, or
// belongs to another PID namespace and so has other numbers for them.
func listProcesses() (list []process) {
	if !procIsOwn() {
		return nil
	}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			if p, ok := parseProcess(pid); ok {
				list = append(list, p)
			}
		}
	}
	return list
}

func procIsOwn() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid())
}

// isListed reports whether listProcesses would return the process.
func isListed(pid int) bool { return procIsOwn() && readStat(pid) != nil }

// Indexes into the result of readStat: the field numbers of proc_pid_stat(5), minus 3.
const (
	statState   = 0
	statParent  = 1
	statThreads = 17
	statStart   = 19
	statIgnored = 30
)

// readStat returns the fields of /proc/PID/stat after the name, which may contain any character.
// It returns nil if the process has exited or is hidden.
func readStat(pid int) []string {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if err != nil || len(fields) <= statIgnored {
		return nil
	}
	return fields
}

func parseProcess(pid int) (p process, ok bool) {
	fields := readStat(pid)
	if fields == nil {
		return p, false
	}
	p.pid = pid
	p.parent, _ = strconv.Atoi(fields[statParent])
	p.start, _ = strconv.ParseUint(fields[statStart], 10, 64)
	// The state is also Z if only the main thread has exited.
	state := fields[statState]
	p.idle = state == "T" || state == "t" || state == "Z" && fields[statThreads] == "1"
	return p, true
}

// hasEnv reports whether a process was started with an entry in its environment. It returns false
// for another user's process.
func hasEnv(pid int, entry string) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
	return err == nil && bytes.Contains(append([]byte{0}, b...), []byte("\x00"+entry+"\x00"))
}

// ignoredByParent reports whether berth was started with sig ignored. signal.Ignored does not know
// that for the suspend signals, which a shell ignores in a command substitution.
func ignoredByParent(sig syscall.Signal) bool {
	if fields := readStat(os.Getpid()); fields != nil && procIsOwn() {
		mask, _ := strconv.ParseUint(fields[statIgnored], 10, 64)
		return mask&(1<<(sig-1)) != 0
	}
	return signal.Ignored(sig)
}

// ignoreReservedSignals ignores those of the signals 32 to 34 (SIGRTMIN) that have no handler. The
// Go runtime leaves them to the C library, so os/signal cannot catch them and they would terminate
// berth. Call it after the command has started, which would inherit the setting.
func ignoreReservedSignals() {
	// The kernel's struct sigaction starts with the handler. On MIPS it does not, but there the
	// signal set is larger, so both calls fail.
	type sigaction [8]uintptr
	const sigDefault, sigIgnore, setSize = 0, 1, 8
	for sig := uintptr(32); sig <= 34; sig++ {
		var current sigaction
		_, _, errno := unix.RawSyscall6(unix.SYS_RT_SIGACTION, sig, 0, uintptr(unsafe.Pointer(&current)), setSize, 0, 0)
		if errno == 0 && current[0] == sigDefault {
			_, _, _ = unix.RawSyscall6(unix.SYS_RT_SIGACTION, sig, uintptr(unsafe.Pointer(&sigaction{sigIgnore})), 0, setSize, 0, 0)
		}
	}
}
