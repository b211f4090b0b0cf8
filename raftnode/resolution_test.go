package raftnode_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// flakyDNS is a network on which the host sN has the IP address 10.0.0.N, while DNS works.
type flakyDNS struct {
	raftnode.Network
	down  *atomic.Bool
	hangs bool
}

type connWithIP struct {
	net.Conn
	remote net.Addr
}

func (c connWithIP) RemoteAddr() net.Addr { return c.remote }

func (n flakyDNS) Dial(ctx context.Context, address string) (net.Conn, error) {
	rest, isIP := strings.CutPrefix(address, "10.0.0.")
	if !isIP {
		rest = strings.TrimPrefix(address, "s")
		if n.down.Load() {
			if n.hangs {
				<-ctx.Done()
			}
			return nil, &net.OpError{Op: "dial", Err: &net.DNSError{Err: "server misbehaving", Name: address}}
		}
	}
	c, err := n.Network.Dial(ctx, "s"+rest)
	if err != nil {
		return nil, err
	}
	return connWithIP{c, net.TCPAddrFromAddrPort(netip.MustParseAddrPort("10.0.0." + rest))}, nil
}

func TestDNSOutage_ServersElect(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		t.Run(fmt.Sprint("hangs=", hangs), func(t *testing.T) {
			var down atomic.Bool
			nodetest.WithCluster(t, 3, func(c *raftnode.Config) { c.Seams.Network = flakyDNS{c.Seams.Network, &down, hangs} }, func(t *testing.T, c *raftnodetest.Cluster) {
				leader := c.Leader(nil)
				time.Sleep(3 * time.Second)
				down.Store(true)
				time.Sleep(4 * time.Second)
				for _, s := range c.Servers {
					c.Network.Break(s.Host)
				}
				leader.Kill()
				time.Sleep(10 * time.Second)
				for _, s := range c.Others(leader) {
					if err := s.Node.Ready(t.Context()); err != nil {
						t.Errorf("%s is not ready: %v", s.Name, err)
					}
				}
			})
		})
	}
}

// fixedIPNetwork is a network whose listeners report one IP address.
type fixedIPNetwork struct {
	raftnode.Network
	ip string
}

type listenerWithIP struct {
	net.Listener
	ip string
}

func (l listenerWithIP) Addr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(l.ip), Port: 7421} }

func (n fixedIPNetwork) Listen(address string) (net.Listener, error) {
	l, err := n.Network.Listen(strings.Replace(address, "127.0.0.1", "s1", 1))
	return listenerWithIP{l, n.ip}, err
}

func TestLoopback_IsReported(t *testing.T) {
	for _, tt := range []struct{ listen, own, peer, want string }{
		{"s1:7421", "127.0.1.1", "10.0.0.2", "--raft-addr s1:7421 resolves to the loopback address 127.0.1.1"},
		{"127.0.0.1:7421", "127.0.0.1", "10.0.0.2", "--raft-addr 127.0.0.1:7421 is a loopback address"},
		{"s1:7421", "127.0.1.1", "127.0.1.2", ""},
		{"s1:7421", "10.0.0.1", "10.0.0.2", ""},
	} {
		var log nodetest.Log
		nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
			c.RaftAddress, c.Join, c.Expect = tt.listen, []string{"s2:7421"}, 2
			c.Logger, c.Seams.Network = hclog.New(&hclog.LoggerOptions{Output: &log}), fixedIPNetwork{c.Seams.Network, tt.own}
			appears := time.Now().Add(time.Second)
			c.Seams.LookupHost = func(context.Context, string) ([]string, error) {
				if time.Now().Before(appears) {
					return nil, &net.DNSError{Err: "no such host"}
				}
				return []string{tt.peer}, nil
			}
		}, func(t *testing.T, c *raftnodetest.Cluster) {
			time.Sleep(12 * time.Second)
			cause, logged := c.Servers[0].Node.Ready(t.Context()).Error(), log.Count("other machines cannot reach")
			if !strings.Contains(cause, tt.want) || strings.Contains(cause, "loopback") != (tt.want != "") || logged != min(1, len(tt.want)) {
				t.Errorf("%+v: not ready because %q, with %d log lines", tt, cause, logged)
			}
		})
	}
}
