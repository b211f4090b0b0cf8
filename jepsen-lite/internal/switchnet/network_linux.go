package switchnet

import (
	"cmp"
	"errors"
	"fmt"
	"io"
)

// Network is a set of hosts connected by a switch. It is safe for concurrent use.
type Network struct {
	hosts  []*Host
	number map[string]int
	medium medium
}

// medium connects the hosts.
type medium interface {
	// check returns an error if the medium does not support the faults of l.
	check(l Link) error
	// each calls f for every link, and set replaces all links atomically.
	each(hosts int, f func(from, to int, l Link))
	set(links map[[2]int]Link) error
	counts() Counts
	close() error
}

// Open creates a network of the named hosts, initially without link faults. seed determines which
// frames later faults drop or delay. If kind is empty, Open uses TAP devices and falls back to veth
// pairs. It returns an [*UnavailableError] if the machine lacks a requirement, and another error if
// there are too many names or duplicates.
func Open(kind Kind, names []string, seed uint64) (*Network, error) {
	if len(names) == 0 || len(names) > HostsMax {
		return nil, fmt.Errorf("a network must have 1 to %d hosts, not %d", HostsMax, len(names))
	}
	number := map[string]int{}
	for i, name := range names {
		if _, ok := number[name]; ok {
			return nil, fmt.Errorf("duplicate host name %q", name)
		}
		number[name] = i
	}
	switch kind {
	case TAP:
		return open(names, number, tapDevices(seed))
	case Veth:
		return open(names, number, vethPairs())
	case "":
	default:
		return nil, fmt.Errorf("unknown network kind %.40q: must be %s or %s", kind, TAP, Veth)
	}
	n, err := open(names, number, tapDevices(seed))
	if missing, ok := errors.AsType[*UnavailableError](err); !ok || !missing.device {
		return n, err
	}
	n, second := open(names, number, vethPairs())
	if second != nil {
		return nil, errors.Join(err, second)
	}
	return n, nil
}

// wiring sets up one kind of network. enter runs in each new host's namespace, and join runs after
// all hosts exist.
type wiring struct {
	enter func(h *Host, i, hosts int) error
	join  func(hosts []*Host) (medium, error)
}

func tapDevices(seed uint64) wiring {
	return wiring{
		enter: func(h *Host, i, hosts int) (err error) {
			if h.device, err = openDevice(); err != nil {
				return err
			}
			return configure(i, hosts)
		},
		join: func(hosts []*Host) (medium, error) {
			var ports []io.ReadWriteCloser
			for _, h := range hosts {
				ports = append(ports, h.device)
			}
			return newFabric(ports, seed), nil
		},
	}
}

func vethPairs() wiring {
	return wiring{
		enter: func(*Host, int, int) error { return nil },
		join:  func(hosts []*Host) (medium, error) { return openBridge(hosts) },
	}
}

func open(names []string, number map[string]int, w wiring) (*Network, error) {
	n := &Network{number: number}
	for i, name := range names {
		h, err := openHost(name, i, func(h *Host) error { return w.enter(h, i, len(names)) })
		if err != nil {
			n.closeHosts()
			return nil, err
		}
		n.hosts = append(n.hosts, h)
	}
	var err error
	if n.medium, err = w.join(n.hosts); err != nil {
		n.closeHosts()
		return nil, err
	}
	return n, nil
}

// Shapes reports whether the network supports traffic shaping: delay, loss, duplication, reordering
// and rate limits. If not, links can only be cut, and Change rejects other faults with a
// [LinkError].
func (n *Network) Shapes() bool { return n.medium.check(Link{Delay: 1}) == nil }

// Host returns the named host, or nil if there is none.
func (n *Network) Host(name string) *Host {
	i, ok := n.number[name]
	if !ok {
		return nil
	}
	return n.hosts[i]
}

// Change calls do with the current link of every ordered pair of hosts, and then applies all
// modifications atomically. If a link is invalid or unsupported ([LinkError]), Change returns an
// error and changes nothing. do must not block.
func (n *Network) Change(do func(from, to string, l *Link)) error {
	var errs []error
	change := map[[2]int]Link{}
	n.medium.each(len(n.hosts), func(i, j int, l Link) {
		do(n.hosts[i].name, n.hosts[j].name, &l)
		if err := cmp.Or(l.Validate(), n.medium.check(l)); err != nil {
			errs = append(errs, fmt.Errorf("link from %s to %s: %w", n.hosts[i].name, n.hosts[j].name, err))
		}
		change[[2]int{i, j}] = l
	})
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return n.medium.set(change)
}

// Counts returns the frame counters. They are zero for a veth network.
func (n *Network) Counts() Counts { return n.medium.counts() }

// Close destroys the network. It kills the processes that were started on its hosts with a
// parent-death signal.
func (n *Network) Close() error {
	err := n.medium.close()
	n.closeHosts()
	return err
}

func (n *Network) closeHosts() {
	for _, h := range n.hosts {
		h.close()
	}
}
