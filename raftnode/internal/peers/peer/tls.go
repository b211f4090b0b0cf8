package peer

import (
	"context"
	"net"

	"github.com/berth/berth/internal/dnsname"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/raftnode/internal/port"
)

// TLSNetwork wraps a network in mutual TLS, and accepts only server certificates.
type TLSNetwork struct {
	// Network carries the connections.
	Network port.Network
	// Keys holds the certificates. If it is nil, connections are not encrypted.
	Keys *mtls.Keys
}

// Listen implements [port.Network].
func (n TLSNetwork) Listen(address string) (net.Listener, error) {
	l, err := n.Network.Listen(address)
	if err != nil {
		return nil, err
	}
	return n.Keys.Listener(l, mtls.Servers), nil
}

// Dial implements [port.Network]. It also accepts the pinned endpoints of package [dnsname].
func (n TLSNetwork) Dial(ctx context.Context, endpoint string) (net.Conn, error) {
	address, target := dnsname.Split(endpoint)
	c, err := n.Network.Dial(ctx, target)
	if err != nil {
		return nil, err
	}
	return n.Keys.Client(ctx, c, address)
}
