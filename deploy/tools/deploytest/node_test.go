//go:build linux

package deploytest

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// shop is the chart and the manual's samples on a real node, under load.
type shop struct {
	*release
	servers        []string
	exits, results *journal
}

// startShop installs the chart under a real kubelet, with containerd and kube-proxy, in a virtual
// machine. The control plane, CoreDNS and a registry run outside it.
func startShop(t *testing.T) *shop {
	if *vmDir == "" {
		t.Skip("needs a virtual machine: make test-deploy KUBELET=1")
	}
	usual := patience
	t.Cleanup(func() { patience = usual })
	patience *= 3 // for emulation
	connectVM(t)
	startControlPlane(t, "deployment", "replicaset", "endpointslice", "root-ca-cert-publisher")
	startCoreDNS(t)
	startRegistry(t)
	bootVM(t)
	addVolumes(t, 4)
	setVMClock(t)

	s := &shop{release: releaseOf(t, newImageDir(t)), exits: watchExits(t)}
	s.installChart()
	s.createTrust()
	setVMClock(t)
	return s
}

// TestKubelet runs the chart and the manual's samples on a real node.
func TestKubelet(t *testing.T) {
	s := startShop(t)
	s.applySamples()
	s.inspectServer()

	s.step("a server's pod is deleted", func() {
		must(t, kubectl("delete pod berth-0"))
		s.awaitReady("berth-0")
	}, "berth 0")
	s.step("an upgrade changes the image's tag, and adds a revocation list", s.useTrust, "berth 0", "berth 0", "berth 0")
	s.step("the agents roll", func() {
		must(t, kubectl("rollout restart deployment/tickets"))
		s.awaitRollout("tickets")
	}, "tickets 0", "tickets 0", "tickets 0")
	s.step("a server is killed", func() { s.kill("berth-1", "berth") }, "berth 137")
	s.step("a revocation reaches the running servers", s.revoke)
	s.step("the manual's commands save backups", s.saveBackups, "backup 0")
	s.step("the reaper reports a killed member", s.killMember, "shop 137")
	s.step("a member's pod is deleted", func() {
		must(t, kubectl("delete deployment shop --cascade=foreground"))
	}, "reaper 0", "shop 0")
	s.step("an agent is killed", s.killAgent, "tickets 137")
}

// step runs f, and checks that the servers are the same afterwards, that exactly these containers
// have exited, and that no request has failed.
func (s *shop) step(name string, f func(), exits ...string) {
	t := s.t
	t.Helper()
	t.Log(name)
	start := time.Now()
	setVMClock(t)
	f()
	wantReplaced(t, s.servers, s.settle(3))
	if got := s.exits.take(t, len(exits)); !slices.Equal(got, exits) {
		t.Errorf("got the exits %q, want %q", got, exits)
	}
	results := s.results.take(t, oldKeys)
	t.Logf("%d requests in %v", len(results), time.Since(start).Round(time.Second))
	if failed := slices.DeleteFunc(results, func(r string) bool { return r == served }); len(failed) > 0 {
		t.Errorf("%d requests failed:\n%s", len(failed), strings.Join(failed, "\n"))
	}
}

func (s *shop) installChart() {
	t := s.t
	t.Log("the manual's commands install the chart")
	install := manual(t, "kubernetes.md", "Install")
	must(t, s.shell(strings.ReplaceAll(install[0], "--set ", "--set image.tag=previous,spread.nodes=ScheduleAnyway,resources.requests.cpu=100m,")))
	s.servers = s.settle(3)
	wantText(t, must(t, s.shell(install[1])), s.servers...)
	background(t, kubectl("port-forward service/berth 7420 7422"))
	eventually(t, func() error {
		_, err := output(s.shell("berth status --server localhost:7420 --tls-ca certs/ca.crt --tls-cert certs/alice.crt --tls-key certs/alice.key"))
		return err
	})
}

// applySamples starts the agents, the member with its reaper, and the load.
func (s *shop) applySamples() {
	t := s.t
	t.Log("the manual's samples start agents, and a member with a reaper")
	must(t, s.shell(manual(t, "deploy.md", "The agent in Kubernetes")[0]))
	must(t, s.shell("kubectl create secret tls shop-berth-tls --cert certs/shop.crt --key certs/shop.key"))
	createSamples(t, "")
	must(t, kubectl("expose deployment tickets --port 8080"))
	s.awaitRollout("tickets")
	s.awaitRollout("shop")
	s.epochs["cart/1"] = s.epoch("place", "cart/1")

	address := must(t, kubectl("get service tickets -o jsonpath={.spec.clusterIP}")) + ":8080"
	eventually(t, func() error {
		if result := getQueue(address, 0); result != served {
			return errors.New(result)
		}
		return nil
	})
	s.results = startLoad(t, address)
}

// inspectServer checks what the runtime has made of the chart's settings.
func (s *shop) inspectServer() {
	got := vmRun(s.t, fmt.Sprintf(`cd /proc/$(%s | awk '$1 == "%s" {print $2}')
		cat status "/sys/fs/cgroup$(cut -d : -f 3 cgroup)/memory.max"
		stat -L -c 'key %%g %%a' root/etc/berth/tls/tls.key
		stat -c 'data %%u' root/var/lib/berth/data
		awk '$2 == "/" {print "root", $4}' mounts`, ctrTasks+" list", s.containerID("berth-0", "berth")))
	wantText(s.t, got, "Uid:\t65532\t", "CapBnd:\t0000000000000000", "NoNewPrivs:\t1", "Seccomp:\t2", "\n1073741824\n",
		"key 65532 440", "data 65532", "root ro,")
}

const ctrTasks = "ctr --timeout 0 --connect-timeout 5m --namespace k8s.io tasks"

// containerStatus returns a JSONPath for a field of a container's status.
func containerStatus(container, field string) string {
	return fmt.Sprintf("jsonpath={.status.containerStatuses[?(@.name==%q)].%s}", container, field)
}

func (s *shop) containerID(pod, container string) string {
	return strings.TrimPrefix(must(s.t, kubectl("get pod "+pod+" -o "+containerStatus(container, "containerID"))), "containerd://")
}

func (s *shop) podOf(app string) string {
	return must(s.t, kubectl("get pods -l app="+app+" -o jsonpath={.items[0].metadata.name}"))
}

func (s *shop) awaitRollout(deployment string) {
	must(s.t, kubectl("rollout status deployment/"+deployment+" --timeout "+patience.String()))
}

func (s *shop) awaitReady(pod string) {
	eventually(s.t, func() error { return call("GET", core("pods/"+pod), "", nil) })
	must(s.t, kubectl("wait --for condition=Ready pod/"+pod+" --timeout "+patience.String()))
}

// kill sends SIGKILL to a container's first process, and waits until the kubelet has restarted it.
func (s *shop) kill(pod, container string) {
	vmRun(s.t, ctrTasks+" kill --signal KILL "+s.containerID(pod, container))
	must(s.t, kubectl("wait pod/"+pod+" --for "+containerStatus(container, "restartCount")+"=1 --timeout "+patience.String()))
	s.awaitReady(pod)
}

func (s *shop) revoke() {
	t := s.t
	must(t, s.berth("certs", "carol", "--role", "reader"))
	must(t, s.client("carol", "server list"))
	must(t, s.shell(`berth certs revoke carol --context none
		kubectl create configmap berth-trust --from-file certs/ca.crt --from-file certs/ca.crl --dry-run=client -o yaml | kubectl replace -f -`))
	s.awaitRejected("carol", len(s.servers))
}

func (s *shop) saveBackups() {
	t := s.t
	blocks := manual(t, backupPage, "Back up in Kubernetes")
	// The schedule must start no second Job during the test.
	must(t, exec.Command("helm", "upgrade", "berth", chartDir(), "--reuse-values", "--set", "backup.schedule=0 0 29 2 *"))
	must(t, s.shell(blocks[0]))
	wantText(t, vmRun(t, "stat -c 'user %u' /volumes/*/berth/*.berth"), "user 65532")
	must(t, s.shell(blocks[1]+"berth snapshot verify before.berth"))
}

func (s *shop) killMember() {
	t := s.t
	pod := s.podOf("shop")
	s.kill(pod, "shop")
	wantText(t, must(t, kubectl("logs "+pod+" -c reaper")), reaped)
	if epoch := s.epoch("place", "cart/1"); epoch == s.epochs["cart/1"] {
		t.Errorf("cart/1 still has the epoch %s", epoch)
	}
	delete(s.epochs, "cart/1")
}

// killAgent checks that all keys are served again. Requests may fail until then.
func (s *shop) killAgent() {
	s.kill(s.podOf("tickets"), "tickets")
	eventually(s.t, func() error {
		results := s.results.take(s.t, oldKeys)
		if i := slices.IndexFunc(results, func(r string) bool { return r != served }); i >= 0 {
			return errors.New(results[i])
		}
		return nil
	})
}
