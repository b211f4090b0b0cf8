//go:build system && linux

package agent

import (
	"errors"
	"net"
	"runtime"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/internal/proctest"
)

// island is a network namespace whose only links are relays in the test. A partition has to be
// real, because a member discovers the servers' own addresses.
type island struct {
	lab   *agentLab
	calls chan func() // run on a thread in the namespace
	cut   atomic.Bool // the relays drop everything, and close nothing
}

// startOnIsland starts an agent in its own network, and waits until it has joined.
func (l *agentLab) startOnIsland(a *proctest.Agent, peerListen string) *island {
	l.T.Helper()
	i := &island{lab: l, calls: make(chan func())}
	go func() {
		runtime.LockOSThread() // for good, so the thread exits with this goroutine
		for {
			select {
			case f := <-i.calls:
				f()
			case <-l.T.Context().Done():
				return
			}
		}
	}()
	l.Must(i.inside(enterNewNetwork))
	outside := func(f func() error) error { return f() }
	for _, server := range l.Servers {
		i.relay(server, i.inside, outside)
	}
	i.relay(a.Listen, outside, i.inside)
	i.relay(peerListen, outside, i.inside)
	i.relay(a.Admin, outside, i.inside)
	l.Must(i.inside(a.StartOnThisThread))
	a.AwaitReady()
	return i
}

func (i *island) inside(f func() error) error {
	done := make(chan error)
	select {
	case i.calls <- func() { done <- f() }:
		return <-done
	case <-i.lab.T.Context().Done():
		return errors.New("the test has ended")
	}
}

func enterNewNetwork() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return err
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	loopback, _ := unix.NewIfreq("lo") // the name is short enough
	loopback.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, loopback)
}

// relay listens at an address in one network, and connects to the same address in the other.
func (i *island) relay(address string, from, to func(func() error) error) {
	var l net.Listener
	i.lab.Must(from(func() (err error) { l, err = net.Listen("tcp", address); return err }))
	i.lab.T.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}
			var out net.Conn
			if to(func() (err error) { out, err = net.Dial("tcp", address); return err }) != nil {
				_ = in.Close()
				continue
			}
			go i.pump(in, out)
			go i.pump(out, in)
		}
	}()
}

func (i *island) pump(dst, src net.Conn) {
	defer func() { _ = dst.Close() }()
	for buffer := make([]byte, 32<<10); ; {
		n, err := src.Read(buffer)
		if i.cut.Load() {
			<-i.lab.T.Context().Done()
			return
		}
		if _, writeErr := dst.Write(buffer[:n]); err != nil || writeErr != nil {
			return
		}
	}
}
