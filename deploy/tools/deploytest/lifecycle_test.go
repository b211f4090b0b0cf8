//go:build linux

package deploytest

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// release is the installed chart, with a member and the placements that it has confirmed.
type release struct {
	*imageDir
	*kubelet // nil on a real node
	t        *testing.T
	cluster  string
	epochs   map[string]string // by identity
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
	if must(t, kubectl("get statefulset berth -o jsonpath={.spec.updateStrategy.type}")) == "OnDelete" {
		must(t, kubectl(fmt.Sprintf("wait statefulset/berth --for jsonpath={.status.readyReplicas}=%d --timeout %v", replicas, patience)))
	} else {
		must(t, kubectl("rollout status statefulset/berth --timeout "+patience.String()))
	}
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
		if slot, _, _ := strings.Cut(name, "."); slot != fmt.Sprint("berth-", i) {
			t.Errorf("got the server %s, want one in the slot berth-%d", name, i)
		}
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

// awaitRejected waits until the server in each pod rejects the certificate name.
func (r *release) awaitRejected(name string, replicas int) {
	for i := range replicas {
		list := fmt.Sprintf("server list --timeout 20s --server berth-%d.berth-headless.%s.svc.cluster.local:7420", i, namespace)
		eventually(r.t, func() error {
			if _, err := output(r.client(name, list)); err == nil || !strings.Contains(err.Error(), "certificate") {
				return fmt.Errorf("got %v, want a rejected certificate", err)
			}
			return nil
		})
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

// Long timeouts keep the leader and the member's lease on a loaded machine.
const patientValues = "config.timing=wan,config.member-ttl=30s"

// newRelease starts the stand-in kubelet, and issues the clients' certificates.
func newRelease(t *testing.T) *release {
	k := startKubelet(t)
	r := releaseOf(t, k.imageDir)
	r.kubelet = k
	return r
}

// releaseOf is like newRelease, without a kubelet.
func releaseOf(t *testing.T, image *imageDir) *release {
	r := &release{imageDir: image, t: t, epochs: map[string]string{}}
	must(t, r.berth("certs", "alice", "--role", "admin"))
	must(t, r.berth("certs", "shop", "--role", "member"))
	return r
}

// shell returns a script that runs beside the directory certs. The chart that the manual names is
// the one in the working tree.
func (r *release) shell(script string) *exec.Cmd {
	script = strings.ReplaceAll(script, "berth-VERSION.tgz", fmt.Sprintf("'%s' --set image.tag=test,%s", chartDir(), patientValues))
	cmd := exec.Command("timeout", fmt.Sprint(patience.Seconds()), "sh", "-exc", script)
	cmd.Dir, cmd.Env = r.imageRoot, append(os.Environ(), "PATH="+r.imageRoot+"/usr/bin:"+os.Getenv("PATH"))
	return cmd
}

// install follows docs/kubernetes.md, after the mistakes that a first attempt may make.
func install(t *testing.T) *release {
	r := newRelease(t)
	_, err := output(helm("install", "tls.secretName=berth-tls"))
	wantText(t, fmt.Sprint(err), `there is no Secret "berth-tls" in the namespace "shop"`)
	must(t, helm("install --dry-run=server", "tls.secretName=berth-tls,checks.secret=false"))
	must(t, r.shell("kubectl create secret tls berth-tls --cert certs/shop.crt --key certs/shop.key"))
	_, err = output(helm("install", "tls.secretName=berth-tls"))
	wantText(t, fmt.Sprint(err), "has no key ca.crt")
	must(t, kubectl("delete secret berth-tls"))

	wantText(t, must(t, r.shell(manual(t, "kubernetes.md", "Install")[0])), clientHost+":7420")
	r.createTrust()
	return r
}

func createTrustCommand(t *testing.T) string {
	return manual(t, "kubernetes.md", "Connect your services")[0]
}

// createTrust creates the ConfigMap berth-trust, which the services' manifests need.
func (r *release) createTrust() { must(r.t, r.shell(createTrustCommand(r.t))) }

// useTrust gives that ConfigMap to the servers. As the manual says, it skips the command that creates it.
func (r *release) useTrust() {
	upgrade := strings.TrimPrefix(manual(r.t, "kubernetes.md", "TLS")[0], createTrustCommand(r.t))
	must(r.t, r.shell(upgrade))
}

// nodes returns the nodes of the servers' pods, in the order of the pods. A pending pod has none.
func (r *release) nodes() []string {
	return strings.Fields(must(r.t, kubectl("get pods -l app.kubernetes.io/name=berth -o jsonpath={.items[*].spec.nodeName}")))
}

func distinct(names []string) int { return len(slices.Compact(slices.Sorted(slices.Values(names)))) }

// drain drains the node of berth-0, and checks that nothing stops a second server until it is back.
// It leaves changes that only berth-0 has, with the strategy OnDelete.
func (r *release) drain() {
	t := r.t
	drained := r.nodes()[0]
	must(t, kubectl("drain "+drained+" --timeout "+patience.String()))
	eventually(t, func() error {
		if nodes := r.nodes(); len(nodes) == 3 {
			t.Fatalf("with %s drained, the servers run on %v", drained, nodes)
		}
		_, err := output(kubectl("wait --for condition=PodScheduled=False pod/berth-0 --timeout 1s"))
		return err
	})
	err := call("POST", core("pods/berth-2/eviction"), `{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "berth-2"}}`, nil)
	wantText(t, fmt.Sprint(err), "disruption budget")
	for _, values := range []string{"config.log-format=json", "replicas=2"} {
		_, err = output(helm("upgrade --reuse-values", values))
		wantText(t, fmt.Sprint(err), "berth-0 is not ready, and this upgrade would stop berth-")
	}
	r.upgrade("serviceAnnotations.note=restarts-nothing")
	must(t, r.shell("kubectl create serviceaccount servers; kubectl create configmap more --from-file bundle.pem=certs/ca.crt"))
	r.upgrade("updateStrategy=OnDelete", "config.read-leases=false,serviceAccountName=servers",
		"extraVolumes[0].name=more,extraVolumes[0].configMap.name=more,extraVolumeMounts[0].name=more,extraVolumeMounts[0].mountPath=/more")
	r.useTrust()
	must(t, kubectl("delete pod berth-0"))
	must(t, kubectl("uncordon "+drained))
}

func testLifecycle(t *testing.T) {
	addNodes(t, "node-1", "node-2", "node-3")
	r := install(t)
	founders := r.settle(3)
	r.wantHistory(0, "berth-0", "berth-1", "berth-2")
	must(t, r.shell(`openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=no-role -keyout certs/no-role.key |
		openssl x509 -req -CA certs/ca.crt -CAkey certs/ca.key -days 1 -out certs/no-role.crt`))
	_, err := output(r.client("no-role", "status"))
	wantText(t, fmt.Sprint(err), "PERMISSION_DENIED")
	wantText(t, must(t, r.exec(t, "berth-0", "server", "list")), founders...)
	background(t, r.client("shop", "host --name shop-1 --kinds cart"))

	r.step("the pod of a drained node waits for it, and no second server stops")
	r.drain()
	wantReplaced(t, founders, r.settle(3))
	r.wantHistory(2, "berth-0", "berth-0")
	must(t, r.exec(t, "berth-0", "server", "list", "--tls-ca", "/more/bundle.pem"))
	wantText(t, must(t, kubectl("get pod berth-0 -o jsonpath={.spec.serviceAccountName}")), "servers")

	r.step("changed settings restart one pod at a time, at new addresses")
	r.upgrade("updateStrategy=RollingUpdate")
	wantReplaced(t, founders, r.settle(3))
	r.wantHistory(2, "berth-1", "berth-2")

	r.step("a new CA and a revocation take effect without a restart")
	must(t, r.shell("berth certs carol --role reader; berth certs bob --role reader --dir next; cp next/bob.* certs/"))
	accepted := func(name string) bool { return r.client(name, "server list --timeout 5s").Run() == nil }
	wantAccepted := func(bob, carol bool) {
		eventually(t, func() error {
			if b, c := accepted("bob"), accepted("carol"); b != bob || c != carol {
				return fmt.Errorf("bob and carol are accepted: got %t and %t, want %t and %t", b, c, bob, carol)
			}
			return nil
		})
	}
	wantAccepted(false, true)
	must(t, r.shell(`cat certs/ca.crt next/ca.crt >ca.crt; berth certs revoke carol --context none
		kubectl create configmap berth-trust --from-file ca.crt --from-file certs/ca.crl --dry-run=client -o yaml | kubectl replace -f -`))
	wantAccepted(true, false)
	r.wantHistory(3)

	r.step("a revocation that is sent to the cluster needs no file")
	must(t, r.berth("certs", "dave", "--role", "reader"))
	must(t, r.client("dave", "server list"))
	wantText(t, must(t, r.client("alice", "certs revoke dave")), "the cluster has stored them")
	r.awaitRejected("dave", 3)

	r.step("a pod that has lost its volume returns as a new server")
	r.loseVolumes("berth-0")
	three := r.settle(3)
	wantReplaced(t, founders, three, 0)
	r.wantHistory(2, "berth-0")

	r.step("scaling from 3 to 5 restarts no pod")
	addNodes(t, "node-4", "node-5")
	_, refusal := output(helm("upgrade --reuse-values --dry-run=server", "replicas=1"))
	wantText(t, fmt.Sprint(refusal), "leaves no majority")
	r.upgrade("replicas=5")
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

	r.backUp()
	r.step("without bootstrap, the loss of all volumes starts no empty cluster")
	r.loseVolumes("berth-0", "berth-1", "berth-2")
	r.wantNoCluster()
	r.restore()
	r.awaitRejected("dave", 3) // only the backup has that revocation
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
