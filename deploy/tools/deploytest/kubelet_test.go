//go:build linux

package deploytest

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

const bridge = "pods"

// gateway is the tests' own address on the bridge, and that of the DNS server.
var gateway = netip.MustParseAddr("10.77.0.1")

type service struct {
	Metadata metadata
	Spec     struct {
		ClusterIP                string
		PublishNotReadyAddresses bool
		Selector                 map[string]string
	}
}

// kubelet stands in for the kubelets, a storage driver and the cluster's DNS. It runs every Pod of
// the namespace from the image of make dist.
type kubelet struct {
	*imageDir
	dir string

	mu       sync.Mutex
	pods     []*pod // in the order of their creation, including deleted ones
	services []service
	history  history
}

// history describes what has happened since the last call of [kubelet.takeHistory].
type history struct {
	created, exited []string // names of servers' pods; exited ones were not asked to stop
	fewestRunning   int
}

func startKubelet(t *testing.T) *kubelet {
	k := &kubelet{imageDir: newImageDir(t), dir: t.TempDir()}
	must(t, exec.Command("sh", "-ec", fmt.Sprintf("ip link add $0 address 02:00:00:00:00:01 type bridge; ip address add %s/24 dev $0; ip link set $0 up", gateway), bridge))
	dns, err := net.ListenPacket("udp", netip.AddrPortFrom(gateway, 53).String())
	check(t, err)
	var tasks sync.WaitGroup
	tasks.Go(func() { k.serveDNS(dns) })
	tasks.Go(func() {
		for sleep(t.Context(), 300*time.Millisecond) {
			provision()
			for _, p := range k.sync() {
				tasks.Go(func() {
					if err := p.run(t.Context()); err != nil && t.Context().Err() != context.Canceled {
						t.Errorf("pod %s: %v", p.Metadata.Name, err)
					}
				})
			}
		}
	})
	t.Cleanup(func() {
		_ = dns.Close()
		tasks.Wait()
		_ = exec.Command("ip", "link", "delete", bridge).Run()
		for _, p := range k.pods {
			if t.Failed() {
				t.Logf("%s at %s:\n%s", p.Metadata.Name, p.address, tail(p.log.String()))
			}
		}
	})
	return k
}

// provision creates a volume for each claim that has none. Every node can attach it.
func provision() {
	var claims struct {
		Items []struct {
			Metadata metadata
			Spec     struct{ VolumeName string }
		}
	}
	_ = call("GET", core("persistentvolumeclaims"), "", &claims) // the next round tries again
	for _, c := range claims.Items {
		if c.Spec.VolumeName == "" {
			_ = call("POST", "/api/v1/persistentvolumes", fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {
				"capacity": {"storage": "8Gi"}, "accessModes": ["ReadWriteOnce"], "csi": {"driver": "disk.example", "volumeHandle": %[1]q},
				"claimRef": {"uid": %[1]q, "namespace": %[2]q, "name": %[3]q}}}`, c.Metadata.UID, namespace, c.Metadata.Name), nil)
		}
	}
}

// sync reads the Services and the Pods, and returns the pods that are new.
func (k *kubelet) sync() (created []*pod) {
	var pods struct{ Items []podObject }
	var services struct{ Items []service }
	if call("GET", core("pods"), "", &pods) != nil || call("GET", core("services"), "", &services) != nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.services = services.Items
	for _, object := range pods.Items {
		if !slices.ContainsFunc(k.pods, func(p *pod) bool { return p.Metadata.UID == object.Metadata.UID }) {
			p := &pod{podObject: object, kubelet: k, address: gateway.Next()}
			if len(k.pods) > 0 {
				p.address = k.pods[len(k.pods)-1].address.Next()
			}
			k.pods, created = append(k.pods, p), append(created, p)
			if p.isServer() {
				k.history.created = append(k.history.created, object.Metadata.Name)
			}
		}
	}
	return created
}

func (k *kubelet) update(p *pod, running, ready bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	p.running, p.ready = running, ready
	k.history.fewestRunning = min(k.history.fewestRunning, k.runningLocked())
}

func (k *kubelet) runningLocked() (n int) {
	for _, p := range k.pods {
		if p.running {
			n++
		}
	}
	return n
}

func (k *kubelet) recordExit(p *pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.history.exited = append(k.history.exited, p.Metadata.Name)
}

func (k *kubelet) takeHistory() history {
	k.mu.Lock()
	defer k.mu.Unlock()
	h := k.history
	k.history = history{fewestRunning: k.runningLocked()}
	return h
}

// exec returns a command of berth that runs with the variables, mounts and network of a pod's
// container, as with kubectl exec.
func (k *kubelet) exec(t *testing.T, name string, args ...string) *exec.Cmd {
	k.mu.Lock()
	defer k.mu.Unlock()
	i := slices.IndexFunc(k.pods, func(p *pod) bool { return p.running && p.Metadata.Name == name })
	if i < 0 {
		t.Fatalf("%s is not running", name)
	}
	return k.pods[i].command(args)
}

// resolve returns the addresses of a name, as the Services define them. A Service's own name
// resolves to its pods, in place of a virtual address.
func (k *kubelet) resolve(name string) (addresses []netip.Addr) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, s := range k.services {
		domain := s.Metadata.Name + "." + namespace + ".svc.cluster.local."
		for _, p := range k.pods {
			selected := p.running && (p.ready || s.Spec.PublishNotReadyAddresses)
			for label, value := range s.Spec.Selector {
				selected = selected && p.Metadata.Labels[label] == value
			}
			own := s.Spec.ClusterIP == "None" && p.Spec.Subdomain == s.Metadata.Name && name == p.Spec.Hostname+"."+domain
			if selected && (own || name == domain) {
				addresses = append(addresses, p.address)
			}
		}
	}
	return addresses
}

func (k *kubelet) serveDNS(conn net.PacketConn) {
	for buffer := make([]byte, 1500); ; {
		n, from, err := conn.ReadFrom(buffer)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buffer[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		q := m.Questions[0]
		m.Response, m.Authoritative, m.Additionals, m.RCode = true, true, nil, dnsmessage.RCodeNameError
		for _, address := range k.resolve(q.Name.String()) {
			m.RCode = dnsmessage.RCodeSuccess
			if q.Type == dnsmessage.TypeA {
				m.Answers = append(m.Answers, dnsmessage.Resource{
					Header: dnsmessage.ResourceHeader{Name: q.Name, Class: dnsmessage.ClassINET}, Body: &dnsmessage.AResource{A: address.As4()},
				})
			}
		}
		if response, err := m.Pack(); err == nil {
			_, _ = conn.WriteTo(response, from)
		}
	}
}
