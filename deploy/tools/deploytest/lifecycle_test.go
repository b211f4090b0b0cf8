//go:build linux

package deploytest

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// release is the installed chart, with a member and the placements that it has confirmed.
type release struct {
	*kubelet
	t       *testing.T
	cluster string
	epochs  map[string]string // by identity
}

const clientHost = "berth." + namespace + ".svc.cluster.local"

// client returns a command that calls the cluster through its Service, with the certificate name.
func (r *release) client(name, args string) *exec.Cmd {
	cmd := r.berth(strings.Fields(args)...)
	cmd.Env = []string{
		"BERTH_SERVER=" + clientHost + ":7420", "BERTH_TIMEOUT=1m",
		"BERTH_TLS_CA=/certs/ca.crt", "BERTH_TLS_CERT=/certs/" + name + ".crt", "BERTH_TLS_KEY=/certs/" + name + ".key",
	}
	return cmd
}

func (r *release) upgrade(values ...string) { must(r.t, helm("upgrade --reuse-values", values...)) }

// settle waits until the cluster has exactly one voter for each pod, and returns their names in the
// order of the pods. It checks that the cluster is still the same and has lost nothing.
func (r *release) settle(replicas int) (names []string) {
	t := r.t
	t.Helper()
	must(t, kubectl("rollout status statefulset/berth --timeout "+patience.String()))
	var status struct {
		Cluster string
		Servers []struct{ Name, Role string }
	}
	eventually(t, func() error {
		out, err := output(r.client("alice", "status -o json"))
		if err != nil {
			return err
		}
		check(t, json.Unmarshal([]byte(out), &status))
		names = nil
		for _, s := range status.Servers {
			if s.Role != "NONVOTER" {
				names = append(names, s.Name)
			}
		}
		if len(names) != replicas || len(status.Servers) != replicas {
			return fmt.Errorf("want %d voters: %s", replicas, out)
		}
		return nil
	})
	slices.Sort(names)
	for i, name := range names {
		wantText(t, name, fmt.Sprintf("berth-%d.", i))
	}
	if r.cluster == "" {
		r.cluster = status.Cluster
	} else if status.Cluster != r.cluster {
		t.Fatalf("the cluster is %s, and was %s", status.Cluster, r.cluster)
	}
	for identity, epoch := range r.epochs {
		if now := r.epoch("lookup", identity); now != epoch {
			t.Errorf("%s has epoch %s, and had %s", identity, now, epoch)
		}
	}
	return names
}

// epoch runs berth place or berth lookup, and returns the placement's epoch.
func (r *release) epoch(verb, identity string) string {
	var result struct{ Placement struct{ Epoch string } }
	eventually(r.t, func() error {
		out, err := output(r.client("shop", verb+" -o json "+identity))
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(out), &result)
	})
	if result.Placement.Epoch == "" {
		r.t.Fatalf("%s %s: no epoch", verb, identity)
	}
	return result.Placement.Epoch
}

// step starts a step of the test with a new placement, which must survive all later steps.
func (r *release) step(name string) {
	r.t.Log(name)
	identity := fmt.Sprint("cart/", len(r.epochs))
	r.epochs[identity] = r.epoch("place", identity)
	r.takeHistory()
}

// wantHistory checks which pods the step created, and that at least fewestRunning kept running.
func (r *release) wantHistory(fewestRunning int, created ...string) {
	r.t.Helper()
	h := r.takeHistory()
	slices.Sort(h.created)
	if !slices.Equal(h.created, created) || h.exited != nil || h.fewestRunning < fewestRunning {
		r.t.Errorf("%+v; want the new pods %v, no exits, and at least %d running", h, created, fewestRunning)
	}
}

// loseVolumes deletes pods with their claims, as docs/kubernetes.md describes, and waits until the
// StatefulSet has replaced them.
func (r *release) loseVolumes(pods ...string) {
	must(r.t, kubectl("delete pvc --wait=false data-"+strings.Join(pods, " data-")))
	must(r.t, kubectl("delete pod "+strings.Join(pods, " ")))
	for _, pod := range pods {
		eventually(r.t, func() error { return call("GET", core("pods/"+pod), "", nil) })
	}
}

// wantReplaced checks that exactly the servers of these pods have new names.
func wantReplaced(t *testing.T, before, after []string, pods ...int) {
	t.Helper()
	for i := range before {
		if replaced := before[i] != after[i]; replaced != slices.Contains(pods, i) {
			t.Errorf("%s is now %s; want new servers in the pods %v", before[i], after[i], pods)
		}
	}
}

// install follows docs/kubernetes.md, after the mistakes that a first attempt may make.
func install(t *testing.T) *release {
	r := &release{kubelet: startKubelet(t), t: t, epochs: map[string]string{}}
	must(t, r.berth("certs", "berth", "--host", "*.berth-headless."+namespace+".svc.cluster.local,"+clientHost))
	must(t, r.berth("certs", "alice", "--role", "admin"))
	must(t, r.berth("certs", "shop", "--role", "member"))
	must(t, r.berth("certs", "no-role"))
	certs := r.imageRoot + "/certs/"
	// Long timeouts keep the leader and the member's lease on a loaded machine.
	values := []string{"tls.secretName=berth-tls", "config.timing=wan", "config.member-ttl=1m", "config.max-placements=50000000"}

	_, err := output(helm("install", values...))
	wantText(t, fmt.Sprint(err), `there is no Secret "berth-tls" in the namespace "shop"`)
	must(t, kubectl("create secret tls berth-tls --cert "+certs+"berth.crt --key "+certs+"berth.key"))
	_, err = output(helm("install", values...))
	wantText(t, fmt.Sprint(err), "has no key ca.crt")
	must(t, kubectl("delete secret berth-tls"))

	must(t, kubectl("create secret generic berth-tls --from-file tls.crt="+certs+"berth.crt --from-file tls.key="+certs+"berth.key --from-file "+certs+"ca.crt"))
	wantText(t, must(t, helm("install", values...)), clientHost+":7420")
	return r
}

func testLifecycle(t *testing.T) {
	r := install(t)
	founders := r.settle(3)
	r.wantHistory(0, "berth-0", "berth-1", "berth-2")
	_, err := output(r.client("no-role", "status"))
	wantText(t, fmt.Sprint(err), "PERMISSION_DENIED")
	background(t, r.client("shop", "host --name shop-1 --kinds cart"))

	r.step("a changed setting restarts one pod at a time, at new addresses")
	r.upgrade("config.log-format=json")
	wantReplaced(t, founders, r.settle(3))
	r.wantHistory(2, "berth-0", "berth-1", "berth-2")

	r.step("the disruption budget allows one eviction at a time")
	evict := func(pod string) error {
		return call("POST", core("pods/"+pod+"/eviction"), `{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "`+pod+`"}}`, nil)
	}
	eventually(t, func() error { return evict("berth-1") })
	wantText(t, fmt.Sprint(evict("berth-2")), "disruption budget")
	r.awaitNewPod()
	wantReplaced(t, founders, r.settle(3))
	r.wantHistory(2, "berth-1")

	r.step("a pod that has lost its volume returns as a new server")
	r.loseVolumes("berth-0")
	three := r.settle(3)
	wantReplaced(t, founders, three, 0)
	r.wantHistory(2, "berth-0")

	r.step("scaling from 3 to 5 restarts no pod")
	r.upgrade("replicas=5", "bootstrap=false")
	five := r.settle(5)
	wantReplaced(t, three, five)
	r.wantHistory(3, "berth-3", "berth-4")

	r.step("two of five lose their volumes together")
	r.loseVolumes("berth-1", "berth-4")
	names := r.settle(5)
	wantReplaced(t, five, names, 1, 4)
	r.wantHistory(3, "berth-1", "berth-4")

	r.step("scaling from 5 to 3")
	for _, name := range names[3:] {
		must(t, r.client("alice", "server remove "+name))
	}
	r.upgrade("replicas=3")
	must(t, kubectl("delete pvc data-berth-3 data-berth-4"))
	wantReplaced(t, names[:3], r.settle(3))

	r.step("without bootstrap, the loss of all volumes starts no empty cluster")
	r.loseVolumes("berth-0", "berth-1", "berth-2")
	r.wantNoCluster()
}

// awaitNewPod waits until the step has created a pod.
func (r *release) awaitNewPod() {
	eventually(r.t, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.history.created == nil {
			return errNotFound
		}
		return nil
	})
}

// wantNoCluster checks that three pods run for longer than they would need to form a cluster, and
// that none of them does.
func (r *release) wantNoCluster() {
	eventually(r.t, func() error {
		if n := len(r.resolve("berth-headless." + namespace + ".svc.cluster.local.")); n != 3 {
			return fmt.Errorf("%d pods run", n)
		}
		return nil
	})
	_, err := output(kubectl("wait --for condition=Ready pod/berth-0 --timeout 20s"))
	wantText(r.t, fmt.Sprint(err), "timed out")
	if h := r.takeHistory(); h.exited != nil {
		r.t.Errorf("%v exited", h.exited)
	}
}
