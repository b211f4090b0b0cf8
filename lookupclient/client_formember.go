package lookupclient

import (
	"context"
	"iter"
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/advertise"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/internal/balancer"
	"github.com/berth/berth/lookupclient/internal/leaseclock"
	routing "github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

// memberClient is all that a [Member] and its activations use of their [Client]. It never changes, and any
// goroutine may use it.
type memberClient struct {
	memberCalls
	members     apiv1.MembersClient
	kinds       apiv1.KindsClient
	callTimeout time.Duration // Config.Timeout

	// The member has its own stream to the leader, which it opens and renews with these.
	servers    *balancer.Cluster // also has the cluster's ID
	tlsKeys    *mtls.Keys        // nil without TLS
	peerKeys   *routing.Keyring  // receives the keys with which routers sign their requests
	leases     *leaseclock.Poller
	knownIndex func() uint64 // the highest log index that the client has seen

	logger   *slog.Logger // Config.Logger, which discards by default
	warnings *warnings
	metrics  *clientMetrics // nil without Config.MeterProvider
	tracing  *tracing       // nil without Config.TracerProvider

	tracerProvider trace.TracerProvider // Config.TracerProvider, for the runner of jobs

	isClosed func() bool     // Client.Close has been called
	closed   <-chan struct{} // closed by Client.Close
}

// memberCalls are the methods of a [Client] that a member calls.
type memberCalls interface {
	Alarms(ctx context.Context, f AlarmFilter) iter.Seq2[AlarmInfo, error]
	Kind(ctx context.Context, name string) (KindInfo, bool, error)
	Kinds(ctx context.Context) ([]KindInfo, error)
	PlaceAll(ctx context.Context, ids []placement.Identity) ([]Result, error)
	ResolveAfter(ctx context.Context, id placement.Identity, epoch placement.Epoch) (Placement, error)
	placeOn(ctx context.Context, id placement.Identity, o PlaceOptions, on placement.Incarnation) (Placement, bool, error)
	lookUpAtLeader(ctx context.Context, id placement.Identity, timeout time.Duration) (*apiv1.BatchLookupResponse, error)
	visitMembers(ctx context.Context, visit func(*apiv1.Member)) error
	dialableAddress(ctx context.Context, member placement.MemberID, address string) string
	addLocalMember(m *Member)
	loggerOrDefault() *slog.Logger
}

// forMember returns the part of c that a member uses.
func (c *Client) forMember() *memberClient {
	return &memberClient{
		memberCalls: c,
		members:     apiv1.NewMembersClient(c.conn),
		kinds:       apiv1.NewKindsClient(c.conn),
		callTimeout: c.config.Timeout,
		servers:     c.conn.servers(),
		tlsKeys:     c.conn.tlsKeys(),
		peerKeys:    &c.owners.Keys,
		leases:      c.leases,
		knownIndex:  c.conn.knownIndex,
		logger:      c.config.Logger,
		warnings:    c.warnings,
		metrics:     c.metrics,
		tracing:     c.tracing,
		isClosed:    c.conn.isClosed,
		closed:      c.conn.done(),

		tracerProvider: c.config.TracerProvider,
	}
}

// lookUpAtLeader looks up id, at the leader if the client knows one. Unlike [Client.Lookup], it bypasses the cache,
// and does not wait for a pending placement to settle.
func (c *Client) lookUpAtLeader(ctx context.Context, id placement.Identity, timeout time.Duration) (*apiv1.BatchLookupResponse, error) {
	ctx, cancel := context.WithTimeoutCause(withoutMetadata(ctx), timeout, errCallTimeout)
	defer cancel()
	return c.api.BatchLookup(preferLeader(ctx), &apiv1.BatchLookupRequest{Identities: []*apiv1.Identity{{Kind: id.Kind, Key: id.Key}}})
}

// dialableAddress returns a member's address. It replaces a wildcard host, as in ":8080", which would send each
// caller to the caller's own machine.
func (c *Client) dialableAddress(ctx context.Context, member placement.MemberID, address string) string {
	servers := c.config.Servers
	if c.config.Dial != nil {
		servers = nil // they are on another network, about which this machine's DNS and routes say nothing
	}
	replacement := advertise.ReplaceWildcard(ctx, address, servers)
	if replacement != address {
		c.config.Logger.Warn(
			"callers cannot dial the member's wildcard address, so it was replaced; set the address if the replacement is wrong",
			"member", member, "address", address, "replacement", replacement)
	}
	return replacement
}

// addLocalMember makes m a candidate for the client's new identities of kinds that prefer a local member.
func (c *Client) addLocalMember(m *Member) { c.locality.add(m) }
