package raftnode_test

import (
	"context"
	"testing"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
)

// discard is an exporter that drops all spans.
type discard struct{}

func (discard) ExportSpans(context.Context, []sdktrace.ReadOnlySpan) error { return nil }
func (discard) Shutdown(context.Context) error                             { return nil }

// BenchmarkTraced measures sequential gRPC lookups of settled identities on a follower: without a
// provider, with some calls sampled, and with all sampled.
func BenchmarkTraced(b *testing.B) {
	for _, x := range []struct {
		name    string
		sampler sdktrace.Sampler
	}{{"none", nil}, {"hundredth", sdktrace.TraceIDRatioBased(0.01)}, {"all", sdktrace.AlwaysSample()}} {
		var follower *raftnode.Node
		outer := b // its cleanup closes the servers
		b.Run(x.name, func(b *testing.B) {
			if follower == nil {
				var leader *raftnode.Node
				leader, follower = benchCluster(outer, func(c *raftnode.Config) {
					if x.sampler != nil {
						c.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithBatcher(discard{}), sdktrace.WithSampler(sdktrace.ParentBased(x.sampler)))
					}
				})
				settle(outer, leader)
			}
			conn := dial(b, follower.GRPCAddr())
			defer conn.Close()
			client := apiv1.NewPlacementsClient(conn)
			b.ReportAllocs()
			load(b, 1, 1, func(n int) error {
				_, err := client.Lookup(context.Background(), &apiv1.LookupRequest{Kind: "cart", Key: benchKey(n)})
				return err
			})
		})
	}
}
