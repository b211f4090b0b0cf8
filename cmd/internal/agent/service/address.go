package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
)

// Address is where the service listens.
type Address struct{ Network, Address string }

// Host returns the host for the agent's own requests.
func (u Address) Host() string {
	if u.Network == "unix" {
		return "localhost"
	}
	return u.Address
}

// claim returns an error if a process already listens at u. The agent could not kill that process.
// It removes a socket file that a killed service has left.
func (u Address) claim(ctx context.Context) error {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, u.Network, u.Address)
	if err == nil {
		_ = conn.Close()
	}
	if err == nil || errors.Is(err, syscall.EAGAIN) {
		return fmt.Errorf("another process already listens at --upstream %s; "+
			"stop it, because the agent must start the service itself", u.Address)
	}
	if u.Network == "unix" && errors.Is(err, syscall.ECONNREFUSED) {
		if info, err := os.Lstat(u.Address); err == nil && info.Mode().Type() == fs.ModeSocket {
			return os.Remove(u.Address)
		}
	}
	return nil
}

// PortOf returns the port of an address, or "" if it has no valid one.
func PortOf(address string) string {
	_, port, _ := net.SplitHostPort(strings.TrimSuffix(strings.TrimPrefix(address, "http://"), "/"))
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return ""
	}
	return port
}

// IsLoopback reports whether a host is certain to be on loopback.
func IsLoopback(host string) bool {
	ip, _ := netip.ParseAddr(host)
	return host == "localhost" || ip.IsLoopback()
}

// socketPathMax is the length of sun_path, without its terminator.
const socketPathMax = 107

// ParseAddress accepts only addresses on this machine, because the agent must be able to kill
// whatever it sends requests to.
func ParseAddress(text string) (Address, error) {
	if path, ok := strings.CutPrefix(text, "unix:"); ok {
		if path == "" || len(path) > socketPathMax {
			return Address{}, fmt.Errorf("the path of a socket must have 1 to %d bytes", socketPathMax)
		}
		return Address{"unix", path}, nil
	}
	text = strings.TrimSuffix(strings.TrimPrefix(text, "http://"), "/")
	host, _, _ := net.SplitHostPort(text)
	if port := PortOf(text); port == "" || port == "0" || !IsLoopback(host) {
		return Address{}, errors.New("must be a loopback address such as 127.0.0.1:3000, or unix:PATH")
	}
	return Address{"tcp", text}, nil
}
