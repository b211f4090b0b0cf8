// Package dnsname expands a host name that stands for several servers, such as that of a headless
// Kubernetes Service, into one endpoint for each of its IP addresses.
//
// An endpoint is either a plain address, "berth:7420", or an address that is pinned to one IP
// address, "berth:7420/10.0.0.7". A pinned endpoint keeps the name, so that TLS verifies the name
// that the user configured, and so that messages show both.
package dnsname

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// AddressesMax is the maximum number of endpoints for one name. It covers two IP addresses for each
// server of the largest cluster, also while all of them are being replaced.
const AddressesMax = 36

// Lookup returns the IP addresses of a host, like [net.Resolver.LookupHost].
type Lookup func(ctx context.Context, host string) ([]string, error)

// IsName reports whether the host of an address is a name, and not an IP address.
func IsName(address string) bool {
	host, _, err := net.SplitHostPort(address)
	_, notIP := netip.ParseAddr(host)
	return err == nil && host != "" && notIP != nil
}

// Expand returns a pinned endpoint for each IP address of the host in address, in sorted order. It
// returns none if l is nil, the host is not a name, or the lookup fails.
//
// several reports whether the name has two addresses of one family. Otherwise it probably names one
// machine, and Go's dialer already tries both families.
func (l Lookup) Expand(ctx context.Context, address string) (endpoints []string, several bool) {
	if l == nil || !IsName(address) {
		return nil, false
	}
	host, _, _ := net.SplitHostPort(address)
	found, err := l(ctx, host)
	if err != nil {
		return nil, false
	}
	var ips []netip.Addr
	for _, text := range found {
		if ip, err := netip.ParseAddr(text); err == nil {
			ips = append(ips, ip.Unmap())
		}
	}
	slices.SortFunc(ips, netip.Addr.Compare)
	ips = slices.Compact(ips)
	for i, ip := range ips[:min(len(ips), AddressesMax)] {
		endpoints = append(endpoints, address+"/"+ip.String())
		sameFamily := i > 0 && ip.Is4() == ips[i-1].Is4()
		several = several || sameFamily
	}
	return endpoints, several
}

// Split returns the address that an endpoint was configured with, and the address to dial. They are
// equal unless the endpoint is pinned.
func Split(endpoint string) (address, dial string) {
	address, ip, pinned := strings.Cut(endpoint, "/")
	if !pinned {
		return endpoint, endpoint
	}
	_, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(ip); err != nil || notIP != nil {
		return endpoint, endpoint
	}
	return address, net.JoinHostPort(ip, port)
}
