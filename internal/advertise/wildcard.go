package advertise

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

// routeTimeout limits the DNS lookups of ReplaceWildcard.
const routeTimeout = 2 * time.Second

// ReplaceWildcard returns address unchanged, unless its host is empty, 0.0.0.0 or [::]. It replaces
// such a host with an IP address of this machine, in this order of preference:
//   - the source address of the route to one of peers, which are host:port;
//   - an address of a network interface;
//   - a loopback address.
//
// It does not use the host name, which other containers usually cannot resolve. It sends nothing to
// the peers.
func ReplaceWildcard(ctx context.Context, address string, peers []string) string {
	host, port, err := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	wildcard := host == "" || ip.Unmap().IsUnspecified()
	if err != nil || !wildcard {
		return address
	}
	local := slices.Concat(routeSources(ctx, peers), interfaceAddresses())
	return net.JoinHostPort(chooseDialable(local, ip.Unmap().Is4()).String(), port)
}

// chooseDialable returns the first of local that another machine can dial, or else a loopback
// address.
func chooseDialable(local []netip.Addr, onlyIPv4 bool) netip.Addr {
	for _, ip := range local {
		ip = ip.Unmap()
		if ip.IsGlobalUnicast() && (ip.Is4() || !onlyIPv4) {
			return ip
		}
	}
	return netip.AddrFrom4([4]byte{127, 0, 0, 1})
}

// routeSources returns the local address from which each peer is reached.
func routeSources(ctx context.Context, peers []string) (sources []netip.Addr) {
	ctx, cancel := context.WithTimeout(ctx, routeTimeout)
	defer cancel()
	var d net.Dialer
	for _, peer := range peers {
		if c, err := d.DialContext(ctx, "udp", peer); err == nil { // selects a route, without a packet
			sources = append(sources, c.LocalAddr().(*net.UDPAddr).AddrPort().Addr())
			_ = c.Close()
		}
	}
	return sources
}

// interfaceAddresses returns the addresses of the network interfaces that are running.
func interfaceAddresses() (ips []netip.Addr) {
	interfaces, _ := net.Interfaces() // without them, the caller falls back to loopback
	for _, i := range interfaces {
		if i.Flags&net.FlagRunning == 0 || i.Flags&net.FlagLoopback != 0 {
			continue
		}
		addresses, _ := i.Addrs()
		for _, a := range addresses {
			if prefix, err := netip.ParsePrefix(a.String()); err == nil {
				ips = append(ips, prefix.Addr())
			}
		}
	}
	return ips
}
