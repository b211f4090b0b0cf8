package raftnode_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// sharedName is the DNS of a cluster whose server sN has the IP address 10.0.0.N.
type sharedName struct {
	mu  sync.Mutex
	ips []string // of the name "berth"
}

func (d *sharedName) set(ips ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ips = ips
}

func (d *sharedName) lookup(_ context.Context, host string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if host != "berth" && host != "alias" || len(d.ips) == 0 {
		return nil, &net.DNSError{Name: host, IsNotFound: true}
	}
	return d.ips, nil
}

// namedNetwork dials the first address of a name, as Go does if that accepts the connection.
type namedNetwork struct {
	raftnode.Network
	dns *sharedName
}

func (n namedNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(address)
	if ips, err := n.dns.lookup(ctx, host); err == nil {
		host = ips[0]
	}
	return n.Network.Dial(ctx, net.JoinHostPort(strings.Replace(host, "10.0.0.", "s", 1), port))
}

// withSharedName runs f on three servers that know each other only by the name "berth". Their
// certificates have that name, and no IP address. open returns a client that knows only address.
func withSharedName(t *testing.T, f func(t *testing.T, c *raftnodetest.Cluster, dns *sharedName, open func(address string) *lookupclient.Client)) {
	dns := &sharedName{ips: []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}}
	var issue func(name string, hosts ...string) mtls.Files
	nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
		if issue == nil {
			issue = nodetest.NewIssuer(t, time.Hour)
		}
		c.TLS, c.Join, c.Expect = issue(c.Name, c.Name, "berth"), []string{"berth:7421"}, 3
		c.Seams.Network, c.Seams.LookupHost = namedNetwork{c.Seams.Network, dns}, dns.lookup
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		c.Leader(nil)
		var clients []*lookupclient.Client
		defer func() {
			for _, client := range clients {
				_ = client.Close()
			}
		}()
		f(t, c, dns, func(address string) *lookupclient.Client {
			client, err := lookupclient.Open(lookupclient.Config{
				Servers: []string{address}, ServersOnly: true, TLS: issue("shop"), Timeout: 20 * time.Second,
				Dial: namedNetwork{c.Network.Host("shop"), dns}.Dial, LookupHost: dns.lookup,
			})
			if err != nil {
				t.Fatal(err)
			}
			clients = append(clients, client)
			return client
		})
	})
}

func TestSharedName_ServerJoins(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	withSharedName(t, func(t *testing.T, c *raftnodetest.Cluster, dns *sharedName, _ func(string) *lookupclient.Client) {
		dns.set("10.0.0.4")
		s := c.Add("s4")
		s.Start()
		time.Sleep(2 * time.Second)
		dns.set("10.0.0.4", "10.0.0.1", "10.0.0.2", "10.0.0.3")
		time.Sleep(2 * time.Second)
		if got, want := s.Node.Cluster(), c.Servers[0].Node.Cluster(); got != want {
			t.Errorf("s4 is in cluster %q, want %q", got, want)
		}
	})
}

func TestSharedName_Client(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	withSharedName(t, func(t *testing.T, c *raftnodetest.Cluster, dns *sharedName, open func(string) *lookupclient.Client) {
		id := placement.Identity{Kind: "cart", Key: "1"}
		if _, err := open("alias:7420").Lookup(t.Context(), id); !errors.Is(err, lookupclient.ErrUnavailable) || !strings.Contains(err.Error(), "not alias") {
			t.Errorf("a name that the certificates lack: got %v, want ErrUnavailable that names alias", err)
		}
		c.Network.Isolate("s1", true, "s2", "s3", "shop")
		time.Sleep(3 * time.Second)
		dns.set("10.0.0.1", "10.0.0.2")
		client, begin := open("berth:7420"), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		m, err := client.Join(ctx, lookupclient.MemberConfig{Name: "m", Address: "m:1", Now: nodetest.MemberNow, Kinds: map[string]lookupclient.Kind{"cart": {}}})
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		if _, _, err := client.Place(ctx, id); err != nil || time.Since(begin) > time.Second {
			t.Fatalf("Place while the first address hangs: got %v after %v, want success within 1s", err, time.Since(begin))
		}
		m.Close()

		dns.set() // a failed lookup changes nothing
		time.Sleep(3 * time.Second)
		if _, err := client.LookupAt(t.Context(), id, lookupclient.Read{Level: lookupclient.Stale}); err != nil {
			t.Errorf("without DNS: %v", err)
		}
		dns.set("10.0.0.1", "10.0.0.3")
		c.Servers[1].Kill()
		if p, err := client.LookupAt(t.Context(), id, lookupclient.Read{Level: lookupclient.Stale}); err != nil || p.ServedBy != "s3" {
			t.Errorf("after the addresses changed: got %+v, %v, want a response from s3", p, err)
		}
	})
}
