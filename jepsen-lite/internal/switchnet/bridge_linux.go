package switchnet

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// bridge connects hosts without TAP devices. It is a kernel bridge in a private namespace, with a
// veth pair to each host and a packet filter that cuts links.
type bridge struct {
	namespace *os.File // keeps the bridge alive
	route     *netlink
	filter    *filter

	mu    sync.Mutex
	links map[[2]int]Link
}

// bridgePort returns the interface index of a host's port in the bridge's namespace.
func bridgePort(host int) uint32 { return uint32(firstPort + host) }

const (
	firstPort       = 10 // above the interfaces that a new namespace starts with
	bridgeIndex     = firstPort + HostsMax
	hostDeviceIndex = 2 // in the host's namespace, after the loopback device
	vethPeer        = 1 // VETH_INFO_PEER of linux/veth.h
)

// openBridge connects hosts that have no device yet.
func openBridge(hosts []*Host) (*bridge, error) {
	b := &bridge{links: map[[2]int]Link{}}
	opened := make(chan error)
	procs.OnThread(func() { opened <- b.open(hosts) }) // the thread exits; open files keep its namespace
	err := <-opened
	for i := 0; i < len(hosts) && err == nil; i++ {
		err = hosts[i].Do(func() error { return bringUp(i, len(hosts)) })
	}
	for i := 0; i < len(hosts) && err == nil; i++ {
		err = b.route.awaitCarrier(bridgePort(i))
	}
	if err != nil {
		_ = b.close()
		return nil, err
	}
	return b, nil
}

// open moves the calling thread to a new namespace and creates the bridge, veth pairs and filter
// there.
func (b *bridge) open(hosts []*Host) error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return &UnavailableError{Need: "a network namespace", Next: "run as root, or run only tier 2 scenarios", Err: err}
	}
	var err error
	if b.namespace, err = os.Open("/proc/thread-self/ns/net"); err != nil {
		return &UnavailableError{Need: "/proc", Next: "tier 2 scenarios do not need it", Err: err}
	}
	if b.route, err = openNetlink(unix.NETLINK_ROUTE); err != nil {
		return fmt.Errorf("open a netlink route socket: %w", err)
	}
	if err := b.route.newBridge(); err != nil {
		return &UnavailableError{Need: "a bridge", Next: "load the bridge module (modprobe bridge), or run only tier 2 scenarios", Err: err}
	}
	for i, h := range hosts {
		if err := b.route.newPair(i, h.namespace); err != nil {
			return &UnavailableError{
				Need: "a pair of veth devices",
				Next: "load the veth module (modprobe veth), or run only tier 2 scenarios",
				Err:  err,
			}
		}
	}
	if b.filter, err = openFilter(); err != nil {
		return &UnavailableError{
			Need: "nf_tables support for bridges",
			Next: "load the nf_tables module (modprobe nf_tables), or run only tier 2 scenarios",
			Err:  err,
		}
	}
	return nil
}

// bringUp configures the device in the calling thread's namespace and waits for its carrier.
func bringUp(host, hosts int) error {
	if err := configure(host, hosts); err != nil {
		return err
	}
	n, err := openNetlink(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	return errors.Join(n.awaitCarrier(hostDeviceIndex), n.close())
}

const (
	// carrierTimeout limits the wait for a device's carrier. The kernel brings it up
	// asynchronously, which can take a second on a busy machine.
	carrierTimeout = 10 * time.Second
	// stateUp is IF_OPER_UP of linux/if.h.
	stateUp = 6
)

// awaitCarrier waits until a device is operational. Until then it drops frames.
func (n *netlink) awaitCarrier(number uint32) error {
	for deadline := time.Now().Add(carrierTimeout); ; time.Sleep(time.Millisecond) {
		state, err := n.attribute(n.newMessage(unix.RTM_GETLINK, 0, ifInfo(number)), unix.SizeofIfInfomsg, unix.IFLA_OPERSTATE)
		if err != nil {
			return fmt.Errorf("read the state of device %d: %w", number, err)
		}
		if len(state) == 1 && state[0] == stateUp {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("device %d has no carrier after %v", number, carrierTimeout)
		}
	}
}

// ifInfo returns a struct ifinfomsg for the given interface index.
func ifInfo(number uint32) []byte {
	b := make([]byte, unix.SizeofIfInfomsg)
	binary.NativeEndian.PutUint32(b[4:], number)
	return b
}

// ifInfoUp is like ifInfo, but also sets IFF_UP.
func ifInfoUp(number uint32) []byte {
	b := ifInfo(number)
	binary.NativeEndian.PutUint32(b[8:], unix.IFF_UP)  // ifi_flags
	binary.NativeEndian.PutUint32(b[12:], unix.IFF_UP) // ifi_change
	return b
}

func (n *netlink) newLink(number uint32) *message {
	return n.newMessage(unix.RTM_NEWLINK, unix.NLM_F_CREATE|unix.NLM_F_EXCL|unix.NLM_F_ACK, ifInfoUp(number))
}

// newBridge creates the bridge device.
func (n *netlink) newBridge() error {
	m := n.newLink(bridgeIndex)
	m.str(unix.IFLA_IFNAME, "switch")
	m.nest(unix.IFLA_LINKINFO, func() { m.str(unix.IFLA_INFO_KIND, "bridge") })
	return n.send(m.seq, m)
}

// newPair creates a veth pair. One end is a bridge port, and the other is in the host's namespace.
func (n *netlink) newPair(host int, namespace *os.File) error {
	m := n.newLink(bridgePort(host))
	m.str(unix.IFLA_IFNAME, fmt.Sprintf("port%d", host))
	m.native(unix.IFLA_MASTER, bridgeIndex)
	m.nest(unix.IFLA_LINKINFO, func() {
		m.str(unix.IFLA_INFO_KIND, "veth")
		m.nest(unix.IFLA_INFO_DATA, func() {
			m.nest(vethPeer, func() {
				m.bytes = append(m.bytes, ifInfo(hostDeviceIndex)...)
				m.str(unix.IFLA_IFNAME, device)
				m.native(unix.IFLA_NET_NS_FD, uint32(namespace.Fd()))
			})
		})
	})
	return n.send(m.seq, m)
}

// check returns an error if l has any fault other than a cut.
func (b *bridge) check(l Link) error {
	if l != (Link{Cut: l.Cut}) {
		return &LinkError{Link: l}
	}
	return nil
}

// each calls f for every link.
func (b *bridge) each(hosts int, f func(from, to int, l Link)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range hosts {
		for j := range hosts {
			if i != j {
				f(i, j, b.links[[2]int{i, j}])
			}
		}
	}
}

// set replaces all links atomically.
func (b *bridge) set(links map[[2]int]Link) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	var cut [][2]uint32
	for pair, l := range links { // order does not matter
		if l.Cut {
			cut = append(cut, [2]uint32{bridgePort(pair[0]), bridgePort(pair[1])})
		}
	}
	if err := b.filter.set(cut); err != nil {
		return fmt.Errorf("update the packet filter: %w", err)
	}
	b.links = links
	return nil
}

// counts returns zeros, because the kernel does not count frames by outcome.
func (b *bridge) counts() Counts { return Counts{} }

// close releases the namespace, which destroys the bridge and its devices.
func (b *bridge) close() error {
	var err error
	if b.filter != nil {
		err = b.filter.close()
	}
	if b.route != nil {
		err = errors.Join(err, b.route.close())
	}
	if b.namespace != nil {
		_ = b.namespace.Close()
	}
	return err
}
