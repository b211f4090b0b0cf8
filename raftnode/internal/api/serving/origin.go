package serving

import (
	"context"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

// ForwardedHeader carries the name of the server that forwarded a call.
const ForwardedHeader = "berth-forwarded-by"

type forwardedKey struct{}

// WithForwarder records which server forwarded a call that arrived on the peer port.
func WithForwarder(ctx context.Context) context.Context {
	if v := metadata.ValueFromIncomingContext(ctx, ForwardedHeader); len(v) > 0 {
		return context.WithValue(ctx, forwardedKey{}, v[0])
	}
	return ctx
}

// ForwardedBy returns the server that forwarded the call, or "". Clients cannot spoof it, because
// the header is read only on the peer port.
func ForwardedBy(ctx context.Context) string {
	name, _ := ctx.Value(forwardedKey{}).(string)
	return name
}

// ClientHeader names the client of a forwarded call, so that the clients of one follower get
// separate shares. It is trusted only on the peer port.
const ClientHeader = "berth-client"

// ClientOf returns the name under which a call gets its fair share: its connection's address.
func ClientOf(ctx context.Context) string {
	if ForwardedBy(ctx) != "" {
		if names := metadata.ValueFromIncomingContext(ctx, ClientHeader); len(names) > 0 {
			return names[0]
		}
	}
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		return p.Addr.String()
	}
	return ""
}
