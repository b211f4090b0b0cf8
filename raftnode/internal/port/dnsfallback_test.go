package port

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/berth/berth/internal/dnsname"
)

// silentDNS is the real network with a name server that never responds.
type silentDNS struct{ TCP }

func (silentDNS) Dial(ctx context.Context, endpoint string) (net.Conn, error) {
	resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
	_, target := dnsname.Split(endpoint)
	return (&net.Dialer{Resolver: resolver}).DialContext(ctx, "tcp", target)
}

// A new leader may dial a follower before any hello has found that DNS is down.
func TestDNSFallback_FirstSilentLookup(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	address := net.JoinHostPort("s2.berth.test", port)
	var f dnsFallback
	f.reached(address, l.Addr())

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	c, err := f.dial(ctx, silentDNS{}, KindRaft, address)
	if err != nil {
		t.Fatalf("got %v, want a connection to the last IP address", err)
	}
	_ = c.Close()
}
