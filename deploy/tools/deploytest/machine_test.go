//go:build linux

package deploytest

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// machine is a container whose root is a copy-on-write view of this machine's, without the source
// tree. Its changes are in memory, and vanish with it.
type machine struct {
	t    *testing.T
	init *exec.Cmd
}

// bootScript builds the root in $1, hides $2, and runs the remaining arguments as process 1. That
// process cannot change the kernel's settings, modules or clock.
const bootScript = `
mount -t tmpfs tmpfs "$1"
cd "$1"
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
cd root
for dir in "$2" /tmp /run /dev /root /home; do
	if [ -d ".$dir" ]; then mount -t tmpfs -o mode=755 tmpfs ".$dir"; fi
done
chmod 1777 tmp
mkdir dev/net dev/shm dev/pts root/empty
for device in null zero full random urandom tty net/tun; do cp -a "/dev/$device" "dev/$device"; done
mount -t devpts -o newinstance devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
pivot_root . .
umount -l .
cd /
ip link set lo up

# Only these units exist, so that systemd starts none of this machine's services.
mkdir -p /run/units/service.d
for target in default sysinit basic multi-user timers shutdown; do
	printf '[Unit]\nDefaultDependencies=no\n' >/run/units/$target.target
done
for unit in berth.service berth-backup.service berth-backup.timer berth-agent@.service berth-reaper@.service; do
	ln -s /usr/lib/systemd/system/$unit /run/units/
done
printf '[Service]\nStandardOutput=append:/run/berth.log\nStandardError=inherit\n' >/run/units/service.d/log.conf
# Container images forbid packages to stop services.
rm -f /usr/sbin/policy-rc.d
shift 2
touch /run/booted
exec setpriv --bounding-set -sys_module,-sys_time,-sys_boot,-sys_rawio,-syslog \
	env container=deploytest SYSTEMD_UNIT_PATH=/run/units SYSTEMD_GENERATOR_PATH=/root/empty "$@"
`

// boot starts a machine with init as its first process.
func boot(t *testing.T, init ...string) *machine {
	cmd := exec.Command("sh", append([]string{"-ec", bootScript, "sh", t.TempDir(), repository}, init...)...)
	cmd.Env = machineEnv
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC | syscall.CLONE_NEWCGROUP,
		UseCgroupFD: true, CgroupFD: int(newCgroup(t).Fd()), Setsid: true,
	}
	background(t, cmd)
	m := &machine{t, cmd}
	eventually(t, func() error {
		_, err := os.Stat(m.path("/run/booted"))
		if _, gone := os.Stat(m.path("/")); gone != nil {
			t.Fatal("the machine has stopped")
		}
		return err
	})
	return m
}

// machineEnv has no Go in its PATH.
var machineEnv = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}

// newCgroup creates a cgroup below this process's own, and removes it when the test ends.
func newCgroup(t *testing.T) *os.File {
	mount, _, _ := strings.Cut(must(t, exec.Command("findmnt", "-n", "-l", "-t", "cgroup2", "-o", "TARGET")), "\n")
	groups, err := os.ReadFile("/proc/self/cgroup")
	check(t, err)
	_, own, _ := strings.Cut("\n"+string(groups), "\n0::")
	dir, err := os.MkdirTemp(filepath.Join(mount, strings.TrimSpace(own)), "deploytest-")
	check(t, err)
	group, err := os.Open(dir)
	check(t, err)
	t.Cleanup(func() {
		_ = group.Close()
		var dirs []string
		check(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				dirs = append(dirs, path)
			}
			return err
		}))
		for _, path := range slices.Backward(dirs) {
			eventually(t, func() error { return os.Remove(path) })
		}
	})
	return group
}

// path returns the name of one of the machine's files from the outside.
func (m *machine) path(name string) string {
	return fmt.Sprintf("/proc/%d/root%s", m.init.Process.Pid, name)
}

// upload copies a file into a directory of the machine.
func (m *machine) upload(file, dir string) { must(m.t, exec.Command("cp", file, m.path(dir)+"/")) }

// command returns a shell script that runs on the machine, in a directory that is empty at first.
func (m *machine) command(script string) *exec.Cmd {
	cmd := exec.Command("nsenter", "--target", strconv.Itoa(m.init.Process.Pid), "--mount", "--pid", "--net", "--uts", "--ipc",
		"timeout", strconv.Itoa(int(patience.Seconds())), "sh", "-ec", "cd /root/empty; "+script)
	cmd.Env = machineEnv
	return cmd
}

func (m *machine) run(script string) string {
	m.t.Helper()
	return must(m.t, m.command(script))
}

// write creates a file that every user of the machine can read.
func (m *machine) write(name, content string) {
	check(m.t, os.WriteFile(m.path(name), []byte(content), 0o644))
}

// await waits until a script succeeds.
func (m *machine) await(script string) {
	m.t.Helper()
	eventually(m.t, func() error {
		_, err := output(m.command(script))
		return err
	})
}
