package lookupclient

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/mtls"
)

// DefaultServer is where a server of berth listens for gRPC unless it is told otherwise.
const DefaultServer = "127.0.0.1:7420"

// Config says which cluster a client is of, and how it behaves. The zero value of a field is its default.
type Config struct {
	// Servers are gRPC addresses of servers of the cluster, host:port. One is enough; with more, the client can begin while one is
	// down. Default: DefaultServer. The client learns the other servers from the cluster, and asks those too while fewer than
	// two of Servers can be reached, or while the only one cannot.
	//
	// An address may have surrounding spaces, and http:// or https:// in front; blank entries are
	// skipped. Only TLS turns encryption on, so https:// without TLS is an error.
	Servers []string
	// ServersOnly has the client ask no server that Servers does not name. Members still follow the named ones to the leader.
	// Default: the client asks others as well.
	ServersOnly bool
	// Cluster is the id of the cluster that the client belongs to; servers of another one refuse its calls. Default: the cluster
	// that answers first, for the life of the client.
	Cluster string
	// Timeout bounds a call whose context has no deadline. Default 5 s; at most a minute. It does not bound Remove, Move and
	// Session.Acquire, which make several calls: they wait for an owner to stop, or for a lock to be free, as long as their contexts last.
	Timeout time.Duration
	// GiveUpAfter ends a call with ErrUnavailable when no server at all could be reached for this long. Default: it goes on
	// trying as long as its context lasts.
	GiveUpAfter time.Duration
	// Attempts is how often a call is made at most, when it fails and may be repeated. Default 0: as often as its deadline
	// allows. At most AttemptsMax. It does not count for keepalives and Watch.
	Attempts int
	// HedgeAfter is how long a look-up waits for one server before another one is asked as well, or four times as long as the nearest
	// server usually takes, if that is longer. Default 50 ms; negative: never. At most a minute.
	HedgeAfter time.Duration
	// Cache is how many placements Lookup may remember. Those that end are dropped when the servers tell the client, so an answer from the
	// cache may be out of date. Default 0: nothing is remembered, and every Lookup is linearizable. At most CacheMax.
	Cache int
	// TLS are the client's certificate and key, and the authorities that it trusts; the files are read again when they change. The
	// zero value is for servers without encryption.
	TLS TLSFiles
	// Hooks are functions that are called with what the client does. Default: none.
	Hooks Hooks
	// TracerProvider gets a span of each call and of each of its attempts, and the servers are told of it (W3C Trace Context); a
	// member's has one of each activation. What the cache answers has none. Default: nothing is traced, also where there is a
	// global provider.
	TracerProvider trace.TracerProvider
	// Logger gets warnings of calls that the cluster did not answer, also when they are made again, and of members without a session:
	// of each reason the first, and then one every ten seconds, with how many more there were. Default: nothing is logged.
	Logger *slog.Logger
	// Dial takes the place of TCP, in tests.
	Dial func(ctx context.Context, address string) (net.Conn, error)
}

// TLSFiles are the paths of PEM files: Cert and Key are the client's certificate and its private key, CA has the certificates of the
// authorities that it trusts. berth certs makes them.
type TLSFiles = mtls.Files

// AttemptsMax is the most that Config.Attempts may be.
const AttemptsMax = 1000

const (
	timeoutDefault = 5 * time.Second
	timeoutMax     = time.Minute

	clusterBytesMax = 64
)

func (c Config) withDefaults() Config {
	if len(c.Servers) == 0 {
		c.Servers = []string{DefaultServer}
	}
	if c.Timeout == 0 {
		c.Timeout = timeoutDefault
	}
	if c.HedgeAfter == 0 {
		c.HedgeAfter = hedgeAfterDefault
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// Validate reports every fault of the Config at once.
func (c Config) Validate() error {
	c = c.withDefaults()
	var errs []error
	if _, err := c.serverAddresses(); err != nil {
		errs = append(errs, err)
	}
	if c.Timeout < 0 || c.Timeout > timeoutMax {
		errs = append(errs, fmt.Errorf("config: Timeout %v: 0 to %v is allowed", c.Timeout, timeoutMax))
	}
	if i := strings.IndexFunc(c.Cluster, func(r rune) bool { return r <= ' ' || r > '~' }); i >= 0 || len(c.Cluster) > clusterBytesMax {
		errs = append(errs, fmt.Errorf("config: Cluster %.80q: want the id that berth status shows", c.Cluster))
	}
	if err := c.TLS.Validate(); err != nil {
		errs = append(errs, fmt.Errorf("config: %w", err))
	}
	if c.GiveUpAfter < 0 {
		errs = append(errs, fmt.Errorf("config: GiveUpAfter %v: it cannot be negative", c.GiveUpAfter))
	}
	if c.Attempts < 0 || c.Attempts > AttemptsMax {
		errs = append(errs, fmt.Errorf("config: Attempts %d: 0 to %d is allowed", c.Attempts, AttemptsMax))
	}
	if c.HedgeAfter > timeoutMax {
		errs = append(errs, fmt.Errorf("config: HedgeAfter %v: at most %v is allowed; negative for never", c.HedgeAfter, timeoutMax))
	}
	if c.Cache < 0 || c.Cache > CacheMax {
		errs = append(errs, fmt.Errorf("config: Cache %d: 0 to %d is allowed", c.Cache, CacheMax))
	}
	return errors.Join(errs...)
}
