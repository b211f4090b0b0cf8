package switchnet

import (
	"context"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// Host is a host in a [Network]. It consists of a network namespace and a thread in that namespace.
type Host struct {
	name, address string
	calls         chan func()
	quit          context.CancelFunc
	done          chan struct{}
	namespace     *os.File
	device        *os.File // nil with veth pairs
}

// openHost creates the namespace of host i and calls enter inside it.
func openHost(name string, i int, enter func(*Host) error) (*Host, error) {
	ctx, quit := context.WithCancel(context.Background())
	h := &Host{name: name, address: addressString(i), calls: make(chan func()), quit: quit, done: make(chan struct{})}
	opened := make(chan error)
	procs.OnThread(func() { // only this thread enters the namespace
		defer close(h.done)
		err := h.enter()
		if err == nil {
			err = enter(h)
		}
		opened <- err
		if err != nil {
			return
		}
		for {
			select {
			case call := <-h.calls:
				call()
			case <-ctx.Done():
				return
			}
		}
	})
	if err := <-opened; err != nil {
		quit()
		<-h.done
		h.closeFiles()
		return nil, fmt.Errorf("host %s: %w", name, err)
	}
	return h, nil
}

// enter moves the calling thread to a new network namespace.
func (h *Host) enter() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return &UnavailableError{Need: "a network namespace", Next: "run as root, or run only tier 2 scenarios", Err: err}
	}
	namespace, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return &UnavailableError{Need: "/proc", Next: "tier 2 scenarios do not need it", Err: err}
	}
	h.namespace = namespace
	return nil
}

// Name returns the host's name.
func (h *Host) Name() string { return h.name }

// Address returns the host's IPv4 address.
func (h *Host) Address() string { return h.address }

// Do runs f on the host's thread and returns its result. A process that f starts runs on the host,
// and dies with the Network if it has a parent-death signal. f must not block, because the host has
// only one thread. After Close, Do returns [net.ErrClosed].
func (h *Host) Do(f func() error) error {
	result := make(chan error, 1)
	select {
	case h.calls <- func() { result <- f() }:
		return <-result
	case <-h.done:
		return net.ErrClosed
	}
}

// SetResolver makes the file at path the /etc/resolv.conf of the processes that start on the host
// from now on. The mount is private to the host, and ends with it.
func (h *Host) SetResolver(path string) error {
	return h.Do(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return fmt.Errorf("create a mount namespace for %s: %w", h.name, err)
		}
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
			return fmt.Errorf("make the mounts of %s private: %w", h.name, err)
		}
		if err := unix.Mount(path, "/etc/resolv.conf", "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("mount /etc/resolv.conf of %s: %w", h.name, err)
		}
		return nil
	})
}

// Dial connects from the host.
func (h *Host) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	type result struct {
		c   net.Conn
		err error
	}
	dialled := make(chan result, 1)
	procs.OnThread(func() { // a thread that changed its namespace must not be reused
		if err := unix.Setns(int(h.namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			dialled <- result{err: fmt.Errorf("enter the namespace of %s: %w", h.name, err)}
			return
		}
		var d net.Dialer
		c, err := d.DialContext(ctx, network, address)
		dialled <- result{c, err}
	})
	r := <-dialled
	return r.c, r.err
}

// close stops the host's thread, which kills the processes that were started on it.
func (h *Host) close() {
	h.quit()
	<-h.done
	h.closeFiles()
}

// closeFiles releases the namespace and the device. The switch may have closed the device already.
func (h *Host) closeFiles() {
	for _, f := range []*os.File{h.namespace, h.device} {
		if f != nil {
			_ = f.Close()
		}
	}
}
