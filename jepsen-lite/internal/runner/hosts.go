package runner

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/procs"
	"github.com/berth/berth/jepsen-lite/internal/switchnet"
)

// hosts provides the sites of a run's processes: the local machine in tier 2, or a host for each in
// tier 3.
type hosts struct {
	machine    *procs.Machine     // tier 2 only
	network    *switchnet.Network // tier 3 only
	ports      *freeport.Ports    // tier 2 only
	namespaces map[string]string  // host name by namespace ID, as shown in /proc
	named      bool               // the hosts have DNS names
	balanced   bool               // there is a load balancer
	servers    []string           // the hosts to which it forwards

	hasBalancedMember bool // one member reaches only the load balancer

	mu         sync.Mutex
	linkFaults []*linkFault  // active faults, oldest first
	roundTrip  time.Duration // of a link without faults
}

// linkFault degrades links until it is undone.
type linkFault struct {
	do func(from, to string, l *switchnet.Link)
}

// A server's ports in tier 3, where every server has its own address. In tier 2 each server gets
// portsEach consecutive free ports.
const (
	grpcPort, raftPort, httpPort = 7420, 7421, 7422
	portsEach                    = 3
)

// openHosts creates a host for each name. The first servers names are those of servers.
func openHosts(c *Config, names []string, servers int) (*hosts, error) {
	h := &hosts{named: c.Scenario.inSite(), balanced: c.Scenario.Available}
	h.hasBalancedMember = h.balanced && c.Scenario.Site.coversBalancedMembers()
	if h.balanced {
		h.servers = names[:servers]
		names = append(slices.Clone(names), balancerHost, balancedHost)
	}
	if h.named {
		names = append(slices.Clone(names), nemesis.DNSHost)
	}
	var err error
	if c.Tier == 3 {
		if h.network, err = switchnet.Open(c.Network, names, c.Seed); err != nil {
			return nil, &UnavailableError{err}
		}
		if c.Scenario.needsShaping() && !h.network.Shapes() {
			err := fmt.Errorf("%s needs links that drop, delay, duplicate and throttle frames, "+
				"but a veth network can only cut links: "+
				"it needs /dev/net/tun (modprobe tun, or sudo if only root may open it)", c.Scenario.Name)
			return nil, errors.Join(&UnavailableError{err}, h.network.Close())
		}
		return h, h.recordNamespaces(names)
	}
	if h.ports, err = freeport.Take(portsEach * servers); err != nil {
		return nil, &UnavailableError{err}
	}
	h.machine = procs.OpenMachine()
	return h, nil
}

// site returns the site of the named process.
func (h *hosts) site(name string) procs.Site {
	if h.network != nil {
		return h.network.Host(name)
	}
	return h.machine
}

// dial returns a function that dials from the named host.
func (h *hosts) dial(name string) func(ctx context.Context, network, address string) (net.Conn, error) {
	site := h.site(name)
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return site.Dial(ctx, network, h.resolve(address))
	}
}

// addresses returns the addresses at which other processes reach server i.
func (h *hosts) addresses(name string, i int) (grpc, raft, http string) {
	ports := [portsEach]int{grpcPort, raftPort, httpPort}
	if h.network == nil {
		for k := range ports {
			ports[k] = h.ports.First + portsEach*i + k
		}
	}
	at := func(port int) string { return net.JoinHostPort(h.publicName(name), strconv.Itoa(port)) }
	return at(ports[0]), at(ports[1]), at(ports[2])
}

// Degrade applies do to every link until undo is called.
func (h *hosts) Degrade(do func(from, to string, l *switchnet.Link)) (undo func() error, err error) {
	if h.network == nil {
		return func() error { return nil }, errors.New("link faults are not supported in tier 2")
	}
	c := &linkFault{do}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.linkFaults = append(h.linkFaults, c)
	return func() error { return h.undo(c) }, h.applyLinksLocked()
}

func (h *hosts) undo(c *linkFault) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, x := range h.linkFaults {
		if x == c {
			h.linkFaults = append(h.linkFaults[:i], h.linkFaults[i+1:]...)
			return h.applyLinksLocked()
		}
	}
	return nil
}

// applyLinksLocked sets every link to the combination of the active faults.
func (h *hosts) applyLinksLocked() error {
	return h.network.Change(func(from, to string, l *switchnet.Link) {
		*l = switchnet.Link{}
		if from != nemesis.DNSHost && to != nemesis.DNSHost { // a resolver is always near
			l.Delay = h.roundTrip / 2
		}
		h.applyBalancer(from, to, l)
		for _, c := range h.linkFaults {
			c.do(from, to, l)
		}
	})
}

// setRoundTrip sets the latency of all links. It does nothing in tier 2.
func (h *hosts) setRoundTrip(d time.Duration) error {
	if h.network == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.roundTrip = d
	return h.applyLinksLocked()
}

// healLinks removes all link faults.
func (h *hosts) healLinks() error {
	if h.network == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.linkFaults = nil
	return h.applyLinksLocked()
}

// close kills the remaining processes and destroys the hosts.
func (h *hosts) close() error {
	if h.network != nil {
		return h.network.Close()
	}
	h.machine.Close()
	h.ports.Close()
	return nil
}

// recordNamespaces records the kernel's ID of each host's namespace.
func (h *hosts) recordNamespaces(names []string) error {
	h.namespaces = map[string]string{}
	for _, name := range names {
		err := h.network.Host(name).Do(func() error {
			space, err := os.Readlink("/proc/thread-self/ns/net")
			h.namespaces[space] = name
			return err
		})
		if err != nil {
			return errors.Join(err, h.network.Close())
		}
	}
	return nil
}

// leakedNamespaces lists the processes and threads that are still in a namespace of the run.
func (h *hosts) leakedNamespaces() []string {
	var list []string
	for _, pattern := range []string{"/proc/[0-9]*/ns/net", "/proc/self/task/*/ns/net"} {
		paths, _ := filepath.Glob(pattern) // the pattern is valid
		for _, path := range paths {
			if space, err := os.Readlink(path); err == nil && h.namespaces[space] != "" {
				list = append(list, fmt.Sprintf("the namespace of %s: %s", h.namespaces[space], path))
			}
		}
	}
	return list
}

// hostNames returns the names of all hosts of a run.
func hostNames(servers, members, lockers, clientProcs int) []string {
	var list []string
	for _, of := range []struct {
		prefix string
		count  int
	}{{"s", servers}, {"m", members}, {"l", lockers}, {"a", clientProcs}} {
		for i := range of.count {
			list = append(list, fmt.Sprintf("%s%d", of.prefix, i+1))
		}
	}
	return append(list, nemesis.ClientsHost)
}
