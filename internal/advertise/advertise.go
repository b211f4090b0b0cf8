// Package advertise determines the address at which other processes reach a port of this process.
// Servers and members register that address, and lookups return it. The package knows only the
// local host name and IP addresses. If other machines cannot reach those, the operator must supply
// a different host.
package advertise

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"strings"
)

// Validate returns an error unless host is a host name or an IP address without a port.
func Validate(host string) error {
	if _, err := netip.ParseAddr(host); err != nil && strings.ContainsAny(host, ":/[] ") {
		return errors.New("want a host name or an IP address, without a port")
	}
	return nil
}

// Address returns the address to advertise for a listener. It uses host if that is not empty, and
// otherwise the listener's own host. For a listener on all interfaces, it uses the local host name.
func Address(host string, listening net.Addr) string {
	own, port, err := net.SplitHostPort(listening.String())
	if err != nil {
		return listening.String()
	}
	if host == "" {
		host = own
		ip := net.ParseIP(own)
		wildcard := own == "" || (ip != nil && ip.IsUnspecified())
		if wildcard {
			if name, err := os.Hostname(); err == nil {
				host = name
			}
		}
	}
	return net.JoinHostPort(host, port)
}
