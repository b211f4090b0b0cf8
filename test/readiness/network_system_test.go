//go:build system

package readiness

import (
	"io"
	"net"
	"regexp"
	"sync/atomic"

	"github.com/berth/berth/internal/proctest"
)

// advertisedHost is where the proxies listen. The servers listen on 127.0.0.1.
const advertisedHost = "127.0.0.2"

// The kinds of connections on the Raft port, as in the sixth byte of the handshake.
const (
	raftMessages = 1
	peerCalls    = 2
)

// link describes a connection between two servers. With TLS, only to is known.
type link struct {
	from, to string
	kind     byte
}

// A filter reports whether a connection breaks instead of carrying data from its dialer.
type filter func(l link, data []byte) bool

// network is the proxies in front of the servers' Raft ports.
type network struct{ filter atomic.Pointer[filter] }

func (n *network) breakIf(f filter) { n.filter.Store(&f) }

func (n *network) heal() { n.filter.Store(nil) }

// proxy forwards the advertised Raft address of a server, until the test ends.
func (n *network) proxy(lab *proctest.Lab, s *proctest.Server) {
	listener, err := net.Listen("tcp", advertisedHost+":"+proctest.Port(s.Raft))
	lab.Must(err)
	lab.T.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			go n.forward(in, s)
		}
	}()
}

var senderName = regexp.MustCompile(`"server":"([^"]*)"`)

func (n *network) forward(in net.Conn, s *proctest.Server) {
	defer func() { _ = in.Close() }()
	out, err := net.Dial("tcp", s.Raft)
	if err != nil {
		return
	}
	defer func() { _ = out.Close() }()
	go func() {
		_, _ = io.Copy(in, out)
		_ = in.Close()
	}()
	l, buffer := link{to: s.Name}, make([]byte, 64<<10)
	for first := true; ; first = false {
		size, err := in.Read(buffer)
		if err != nil {
			return
		}
		data := buffer[:size]
		if first {
			if name := senderName.FindSubmatch(data); name != nil {
				l.from, l.kind = string(name[1]), data[5]
			}
		}
		if f := n.filter.Load(); f != nil && (*f)(l, data) {
			return
		}
		if _, err := out.Write(data); err != nil {
			return
		}
	}
}
