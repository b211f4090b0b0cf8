package raftnode_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/internal/port"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// exchangeHandshake sends a handshake to a server's Raft port and returns the reply.
func exchangeHandshake(t *testing.T, c *raftnodetest.Cluster, s *raftnodetest.Server, kind byte, fields map[string]any) map[string]any {
	t.Helper()
	conn, err := c.Network.Host("client").Dial(context.Background(), s.Host+":7421")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write(nodetest.Handshake(1, kind, fields)); err != nil {
		t.Fatal(err)
	}
	reply, err := nodetest.ReadHandshakeReply(conn)
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

// Every rejected handshake names its reason.
func TestHandshake_RejectionReasons(t *testing.T) {
	nodetest.WithCluster(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		l := c.Leader(nil)
		nodetest.AwaitConvergence(t, c, 3)
		out := c.Others(l)[0]
		self := exchangeHandshake(t, c, out, nodetest.KindHello, map[string]any{"server": "client", "incarnation": "x", "address": "client:1"})
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		removeServer(t, c, l, out.Name)
		late := c.Add("s4")
		config := late.Config()
		config.Join = []string{"nowhere:1"}
		waits, err := raftnode.Open(config)
		if err != nil {
			t.Fatal(err)
		}
		defer waits.Close(ctx)
		cluster := l.Node.Cluster()
		for _, tt := range []struct {
			at     *raftnodetest.Server
			server string
			disk   any
			to     string
			of     string
			want   string
		}{
			{late, "s9", "x", "s4", cluster, "no cluster"},
			{l, "s9", "x", l.Name, "another", "other cluster"},
			{l, "s9", "x", out.Name, cluster, "other server"},
			{l, l.Name, "x", l.Name, cluster, "other disk"},
			{l, out.Name, self["incarnation"], l.Name, cluster, "removed"},
			{l, out.Name, "x", l.Name, cluster, "removed"},
		} {
			for _, kind := range []byte{nodetest.KindRaft, nodetest.KindPeer} {
				reply := exchangeHandshake(t, c, tt.at, kind, map[string]any{"cluster": tt.of, "server": tt.server, "incarnation": tt.disk, "address": "client:1", "to": tt.to})
				if r := nodetest.Field(reply, "refused"); nodetest.Field(r, "reason") != tt.want || nodetest.Field(r, "by") != tt.at.Name {
					t.Errorf("%s, kind %d: %v, want %q", tt.server, kind, reply, tt.want)
				}
			}
		}
	})
}

// unresolvableNetwork is a network on which one host name does not resolve.
type unresolvableNetwork struct {
	port.Network
	host string
}

func (n unresolvableNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	if strings.HasPrefix(address, n.host+":") {
		return nil, &net.DNSError{Err: "no such host", Name: n.host, IsNotFound: true}
	}
	return n.Network.Dial(ctx, address)
}

// The name of a server that has not started yet may not resolve for a long time, and that of a
// replaced server never will.
func TestDiscovery_ThrottlesUnknownHostWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := raftnodetest.NewCluster(t, 0, func(config *raftnode.Config) {
			config.Seams.Network = unresolvableNetwork{config.Seams.Network, "s2"}
			config.Join, config.Expect = []string{"s2:7421"}, 2
			config.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
		})
		c.Add("s1").Start()
		time.Sleep(5*time.Minute - time.Second)
		c.Close()
		if n := strings.Count(log.String(), "address=s2:7421"); n != 5 {
			t.Errorf("%d warnings in five minutes, want 5:\n%.1000s", n, log.String())
		}
	})
}

// A server that listens on all interfaces advertises its machine's name, which other servers may be
// unable to resolve.
func TestDiscovery_HintsAtUnresolvableAdvertise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := raftnodetest.NewCluster(t, 0, func(config *raftnode.Config) {
			config.Join, config.Expect = []string{"s1:7421", "s2:7421"}, 2
			if config.Name == "s1" {
				config.Seams.Network = unresolvableNetwork{config.Seams.Network, "vm2"}
				config.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
			} else {
				config.Advertise = "vm2"
			}
		})
		c.Add("s1").Start()
		c.Add("s2").Start()
		time.Sleep(5 * time.Second)
		c.Close()
		if !strings.Contains(log.String(), "--advertise") || !strings.Contains(log.String(), "address=vm2:7421") {
			t.Errorf("the log lacks a hint about --advertise and vm2:\n%.1000s", log.String())
		}
	})
}

// A server's HTTP port behaves like this, because it waits for the end of a line.
func TestDiscovery_ThrottlesUnresponsivePortWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		c := raftnodetest.NewCluster(t, 0, func(config *raftnode.Config) {
			config.Join, config.Expect = []string{"s2:7422"}, 0
			config.Logger = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
		})
		l, err := c.Network.Host("s2").Listen("s2:7422")
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				_, _ = io.Copy(io.Discard, conn)
				_ = conn.Close()
			}
		}()
		c.Add("s1").Start()
		time.Sleep(2*time.Minute - 5*time.Second)
		c.Close()
		_ = l.Close()
		if n := strings.Count(log.String(), "address=s2:7422"); n != 2 {
			t.Errorf("%d warnings in two minutes, want 2:\n%.1000s", n, log.String())
		}
	})
}

// A waiting server logs the addresses that do not respond, for as long as they do not.
func TestDiscovery_LogsUnresponsiveAddresses(t *testing.T) {
	var log bytes.Buffer
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 0, func(c *raftnode.Config) {
			c.Expect, c.Join = 0, []string{"s1:7421", "nobody:7421"}
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		})
		defer c.Close()
		c.Add("s1").Start()
		time.Sleep(11 * time.Second)
	})
	if !strings.Contains(log.String(), `silent=["nobody:7421: `) {
		t.Errorf("the log lacks the unresponsive address:\n%s", &log)
	}
}
