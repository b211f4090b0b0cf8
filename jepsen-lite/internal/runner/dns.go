package runner

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// domain follows the name of a host in its DNS name.
const domain = ".berth.test"

// publicName returns the DNS name of a host in a site, and otherwise its IP address.
func (h *hosts) publicName(name string) string {
	if h.named {
		return name + domain
	}
	return h.site(name).Address()
}

// lookup returns the IP address for the DNS name of a host.
func (h *hosts) lookup(dnsName string) (ip string, ok bool) {
	name, ok := strings.CutSuffix(strings.TrimSuffix(dnsName, "."), domain)
	if !ok || !h.named || h.network.Host(name) == nil {
		return "", false
	}
	return h.network.Host(name).Address(), true
}

// resolve replaces a host's DNS name in an address, without a query.
func (h *hosts) resolve(address string) string {
	name, port, _ := net.SplitHostPort(address) // an invalid address is returned unchanged
	if ip, ok := h.lookup(name); ok {
		return net.JoinHostPort(ip, port)
	}
	return address
}

// startDNS starts a name server for the processes on the named hosts. It writes their resolver
// configuration into dir.
func (h *hosts) startDNS(dir string, names []string) (stop func(), err error) {
	host := h.network.Host(nemesis.DNSHost)
	path := filepath.Join(dir, "resolv.conf")
	if err := os.WriteFile(path, []byte("nameserver "+host.Address()+"\n"), 0o600); err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := h.network.Host(name).SetResolver(path); err != nil {
			return nil, &UnavailableError{err}
		}
	}
	var conn net.PacketConn
	err = host.Do(func() (err error) {
		conn, err = net.ListenPacket("udp", net.JoinHostPort(host.Address(), "53"))
		return err
	})
	if err != nil {
		return nil, err
	}
	var server sync.WaitGroup
	server.Go(func() { h.serveDNS(conn) })
	return func() {
		_ = conn.Close()
		server.Wait()
	}, nil
}

// serveDNS responds to queries until conn is closed.
func (h *hosts) serveDNS(conn net.PacketConn) {
	buf := make([]byte, 1500)
	for {
		n, from, err := conn.ReadFrom(buf)
		if err != nil {
			return
		}
		var query dnsmessage.Message
		if query.Unpack(buf[:n]) != nil || len(query.Questions) != 1 {
			continue
		}
		if response, err := h.dnsResponse(query.ID, query.Questions[0]).Pack(); err == nil {
			_, _ = conn.WriteTo(response, from) // the resolver retries
		}
	}
}

func (h *hosts) dnsResponse(id uint16, q dnsmessage.Question) *dnsmessage.Message {
	m := &dnsmessage.Message{
		Header:    dnsmessage.Header{ID: id, Response: true, Authoritative: true},
		Questions: []dnsmessage.Question{q},
	}
	switch ip, ok := h.lookup(q.Name.String()); {
	case !ok:
		m.RCode = dnsmessage.RCodeNameError
	case q.Type == dnsmessage.TypeA:
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body:   &dnsmessage.AResource{A: netip.MustParseAddr(ip).As4()},
		}}
	}
	return m
}
