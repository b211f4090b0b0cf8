//go:build linux

package deploytest

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// vmShell is where testdata/vm/init offers a shell. That script has the other addresses too.
const vmShell = "10.77.0.2:2222"

// cheapKernel turns off what is costly to emulate. Every clock but the TSC is a device, and at a
// random address, qemu translates a program again each time that it starts.
const cheapKernel = "tsc=reliable norandmaps mitigations=off init_on_alloc=0 audit=0 ipv6.disable=1 cryptomgr.notests"

// qemu's arguments for running the machine. An emulated machine's clock counts its instructions, so
// that a slow or busy host causes no timeout inside it.
var (
	withKVM  = []string{"-accel", "kvm", "-cpu", "host"}
	emulated = []string{"-accel", "tcg", "-cpu", "qemu64", "-icount", "shift=0"}
)

// qemu returns a command that boots the machine's kernel. It exits if the kernel panics.
func qemu(ctx context.Context, accelerator []string, kernelArgs string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "qemu-system-x86_64", slices.Concat(accelerator, args, []string{
		"-nodefaults", "-no-reboot", "-display", "none", "-chardev", "stdio,id=console,logfile=console.log", "-serial", "chardev:console",
		"-kernel", "vmlinuz", "-append", "console=ttyS0 quiet panic=-1 no_timer_check " + cheapKernel + " " + kernelArgs,
	})...)
	cmd.Dir = *vmDir
	return cmd
}

// accelerator chooses KVM if the kernel boots with it. Some hosts have a /dev/kvm that accepts a
// machine and never runs it.
func accelerator(t *testing.T) []string {
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	if console, _ := output(qemu(ctx, withKVM, "", "-m", "256M")); strings.Contains(console, "Unable to mount root") {
		return withKVM
	}
	return emulated
}

// connectVM creates the machine's link, and routes the addresses of Services and pods to it.
func connectVM(t *testing.T) {
	must(t, exec.Command("sh", "-ec", `ip tuntap add vm mode tap; ip address add $0/24 dev vm; ip link set vm up
		ip route add 10.78.0.0/15 via 10.77.0.2`, gateway.String()))
	t.Cleanup(func() { must(t, exec.Command("ip", "link", "delete", "vm")) })
}

// bootVM starts the machine, and waits until it is a ready node. Its disk's changes are discarded.
// It has one processor, because qemu cannot count the instructions of two in parallel.
func bootVM(t *testing.T) {
	dir, files := t.TempDir(), filepath.Join(t.TempDir(), "files.tar")
	check(t, os.WriteFile(filepath.Join(dir, "kubeconfig"), []byte(kubeconfigFor("https://"+gateway.String()+":6443")), 0o600))
	must(t, exec.Command("sh", "-ec", `cp testdata/vm/init "$0"; cd "$0"; mkdir bin
		ln -s "$(command -v kubelet)" "$(command -v kube-proxy)" bin/; tar -chf "$1" *`, dir, files))
	accel := accelerator(t)
	t.Log("the machine boots with", accel)
	background(t, qemu(context.Background(), accel, "root=/dev/nvme0n1 rootwait rw init=/boot/start", "-m", "5G",
		"-drive", "file=disk.img,format=raw,if=none,id=root,snapshot=on", "-drive", "file="+files+",format=raw,if=none,id=files",
		"-device", "nvme,serial=1", "-device", "nvme-ns,drive=root,nsid=1", "-device", "nvme-ns,drive=files,nsid=2",
		"-netdev", "tap,id=link,ifname=vm,script=no,downscript=no", "-device", "virtio-net-pci,netdev=link,romfile="))
	t.Cleanup(func() {
		if t.Failed() {
			logs, err := vmOutput("tail -n 25 /var/log/kube*.log /var/log/containerd.log /var/log/pods/*/*/*.log")
			events, _ := output(kubectl("get pods,events -o wide"))
			t.Log(logs, err, events)
		}
	})
	eventually(t, func() error {
		_, err := vmOutput("true")
		return err
	})
	eventually(t, func() error { return call("GET", "/api/v1/nodes/vm", "", nil) })
	must(t, kubectl("wait --for condition=Ready node/vm --timeout "+patience.String()))
	t.Log(must(t, kubectl("get node vm -o jsonpath={.status.nodeInfo['kubeletVersion','containerRuntimeVersion','kernelVersion']}")))
}

// vmOutput runs a script in the machine as root, and returns its output.
func vmOutput(script string) (string, error) {
	conn, err := net.DialTimeout("tcp", vmShell, patience)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(patience))
	if _, err := fmt.Fprintf(conn, "(set -e; %s\n) </dev/null; echo status $?; exit\n", script); err != nil {
		return "", err
	}
	text, err := io.ReadAll(conn)
	out, ok := strings.CutSuffix(string(text), "status 0\n")
	if !ok {
		return "", fmt.Errorf("%s: %v\n%s", script, err, text)
	}
	return out, nil
}

func vmRun(t *testing.T, script string) string {
	t.Helper()
	out, err := vmOutput(script)
	check(t, err)
	return out
}

// setVMClock corrects the machine's wall clock, which falls behind if it is emulated. The machine
// would in time reject new certificates.
func setVMClock(t *testing.T) { vmRun(t, fmt.Sprint("date --set @", time.Now().Unix())) }

// addVolumes adds local volumes. They belong to root, as new disks do.
func addVolumes(t *testing.T, n int) {
	for i := range n {
		vmRun(t, fmt.Sprint("mkdir -p /volumes/", i))
		check(t, call("POST", "/api/v1/persistentvolumes", fmt.Sprintf(`{"metadata": {"name": "local-%d"}, "spec": {
			"capacity": {"storage": "8Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": "/volumes/%[1]d"},
			"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [
				{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}}}`, i), nil))
	}
}

// startCoreDNS serves the cluster's names, and caches them for 30 s, as many clusters do.
// It forwards nothing.
func startCoreDNS(t *testing.T) {
	config := filepath.Join(t.TempDir(), "Corefile")
	check(t, os.WriteFile(config, fmt.Appendf(nil, `. {
		bind %s
		kubernetes cluster.local {
			kubeconfig %s test
			ttl 30
		}
		cache 30
	}`, gateway, os.Getenv("KUBECONFIG")), 0o600))
	background(t, exec.Command("coredns", "-conf", config))
}
