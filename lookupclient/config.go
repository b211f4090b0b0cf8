package lookupclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/parse"
	"github.com/berth/berth/placement"
)

// DefaultServer is the default gRPC address of a berth server.
const DefaultServer = "127.0.0.1:7420"

// Config configures a [Client]. The zero value of each field selects its default.
type Config struct {
	// Servers are gRPC addresses (host:port) of servers in the cluster. One is enough; with more,
	// the client can start while one is down. Default: [DefaultServer].
	//
	// A host name stands for all of its IP addresses. It is resolved again every 30s while the
	// client is in use, and whenever a connection fails.
	//
	// The client discovers the remaining servers from the cluster. It uses them while fewer than
	// two of Servers work or, if Servers has one entry, while that one does not. A server works if it
	// responds and can reach a leader.
	//
	// An address may have surrounding spaces and an http:// or https:// prefix. Blank entries are
	// skipped. Only the TLS field turns encryption on, so https:// without TLS is an error.
	Servers []string
	// ServersOnly disables discovery, so the client uses only Servers. Members still follow
	// redirects to the leader.
	ServersOnly bool
	// Cluster is the ID of the expected cluster. Servers of any other cluster reject the client's
	// calls. By default, the client is bound to the first cluster that responds.
	Cluster string
	// Timeout limits a call whose context has no deadline. Default: 5s; maximum: 1m. It does not
	// limit [Client.Remove], [Client.Move] or [Session.Acquire], which make several calls and wait
	// until their context is done.
	//
	// For calls that may place an identity, the default is 15s, so that a second member is tried if
	// the first does not confirm.
	Timeout time.Duration
	// GiveUpAfter makes a call fail with [ErrUnavailable] once no server has been reachable for
	// this long. By default, the call is retried until its context is done.
	GiveUpAfter time.Duration
	// GiveUpOnlyIfRefused limits GiveUpAfter to definite failures, such as a closed port, an unknown host
	// name or a rejected certificate. If any server or its DNS lookup only times out, the call continues.
	GiveUpOnlyIfRefused bool
	// Attempts is the maximum number of attempts per call, up to [AttemptsMax]. The default, 0,
	// retries until the deadline. It does not apply to keepalives or [Client.Watch].
	Attempts int
	// HedgeAfter is how long a lookup waits for one server before it is also sent to a second. The
	// actual delay is at least four times the latency of the nearest server. Default: 50ms;
	// maximum: 1m. A negative value disables hedging.
	HedgeAfter time.Duration
	// Cache is how many placements [Client.Lookup] may cache, up to [CacheMax]. Entries are
	// invalidated asynchronously by the servers, so a cached result may be out of date. The
	// default, 0, disables the cache and makes every Lookup linearizable.
	Cache int
	// Near is the client's location: a member, a label of the nearby members, or both. A kind with
	// the prefer-local strategy places the client's new identities there, unless [PlaceOptions.Near]
	// is set. If it names no member, [Client.Reach] and [Client.Resolve] prefer a member that has
	// joined through this client.
	Near placement.Near
	// TLS names the client's certificate and key, and the CAs that it trusts. The files are
	// reloaded when they change. The zero value disables encryption.
	TLS TLSFiles
	// CRLFile is the path of a file of certificate revocation lists. The client rejects the servers
	// in it. It needs TLS, and is reloaded when it changes. The default is ca.crl beside TLS.CA,
	// whenever that file exists.
	CRLFile string
	// MeterProvider receives the metrics of the client and its members, whose names start with
	// "berth.client." and "berth.member.". By default nothing is measured, even if a global
	// provider is set.
	MeterProvider metric.MeterProvider
	// Hooks are optional callbacks, for other metrics libraries.
	Hooks Hooks
	// TracerProvider receives a span for each call, each attempt and each activation. Cache hits
	// have no span. The trace context is propagated to the servers (W3C Trace Context). By default
	// nothing is traced, even if a global provider is set.
	TracerProvider trace.TracerProvider
	// Logger receives warnings about attempts that the cluster could not serve, including retried
	// ones, about members that have no connection to the leader, and about changed TLS files that
	// cannot be loaded. Each reason is logged at most once every ten seconds, with the number of
	// suppressed warnings. By default those warnings are discarded, but panics and problems with
	// stored state, such as dropped data, go to [slog.Default].
	Logger *slog.Logger
	// Dial replaces the TCP dialer. It is meant for tests.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// LookupHost replaces DNS for the names of the servers, configured or discovered. It is meant
	// for tests. If only Dial is set, the client resolves nothing and passes the names to Dial.
	LookupHost func(ctx context.Context, host string) ([]string, error)
}

// TLSFiles holds the paths of PEM files. Cert and Key are the client's certificate and private key,
// and CA contains the trusted CA certificates. The command "berth certs" creates them.
type TLSFiles = mtls.Files

// AttemptsMax is the maximum value of [Config.Attempts].
const AttemptsMax = 1000

// CacheMax is the maximum value of [Config.Cache].
const CacheMax = 10_000_000

const (
	timeoutDefault = 5 * time.Second
	timeoutMax     = time.Minute

	hedgeAfterDefault = 50 * time.Millisecond

	clusterBytesMax = 64
)

func (c Config) withDefaults() Config {
	if len(c.Servers) == 0 {
		c.Servers = []string{DefaultServer}
	}
	c.Timeout, c.HedgeAfter = cmp.Or(c.Timeout, timeoutDefault), cmp.Or(c.HedgeAfter, hedgeAfterDefault)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

// Validate checks c, and returns an error that lists every invalid field.
func (c Config) Validate() error {
	c = c.withDefaults()
	var errs []error
	if _, err := c.serverAddresses(); err != nil {
		errs = append(errs, err)
	}
	if c.Timeout < 0 || c.Timeout > timeoutMax {
		errs = append(errs, fmt.Errorf("config: Timeout %v: must be between 0 and %v", c.Timeout, timeoutMax))
	}
	if i := strings.IndexFunc(c.Cluster, func(r rune) bool { return r <= ' ' || r > '~' }); i >= 0 || len(c.Cluster) > clusterBytesMax {
		errs = append(errs, fmt.Errorf("config: Cluster %.80q: must be a cluster ID as shown by berth status", c.Cluster))
	}
	if err := c.TLS.Validate(); err != nil {
		errs = append(errs, fmt.Errorf("config: %w", err))
	}
	if err := c.Near.Validate(); err != nil {
		errs = append(errs, fmt.Errorf("config: Near: %w", err))
	}
	if c.GiveUpAfter < 0 {
		errs = append(errs, fmt.Errorf("config: GiveUpAfter %v: must not be negative", c.GiveUpAfter))
	}
	if c.Attempts < 0 || c.Attempts > AttemptsMax {
		errs = append(errs, fmt.Errorf("config: Attempts %d: must be between 0 and %d", c.Attempts, AttemptsMax))
	}
	if c.HedgeAfter > timeoutMax {
		errs = append(errs, fmt.Errorf("config: HedgeAfter %v: must be at most %v, or negative to disable hedging",
			c.HedgeAfter, timeoutMax))
	}
	if c.Cache < 0 || c.Cache > CacheMax {
		errs = append(errs, fmt.Errorf("config: Cache %d: must be between 0 and %d", c.Cache, CacheMax))
	}
	return errors.Join(errs...)
}

// serverAddresses returns Config.Servers as host:port, without blank entries.
func (c Config) serverAddresses() (addresses []string, err error) {
	for _, s := range c.Servers {
		address, wantsTLS, parseErr := parse.Address(s)
		host, port, splitErr := net.SplitHostPort(address)
		switch {
		case strings.TrimSpace(s) == "":
		case parseErr != nil || splitErr != nil || host == "" || port == "" || strings.Contains(host, " "):
			err = errors.Join(err, errServerForm(s))
		case wantsTLS && c.TLS == (TLSFiles{}):
			err = errors.Join(err, fmt.Errorf("config: Servers %q: https:// needs TLS: set a certificate, its key and the CA", s))
		default:
			addresses = append(addresses, address)
		}
	}
	if err == nil && len(addresses) == 0 {
		err = errServerForm(strings.Join(c.Servers, ","))
	}
	return addresses, err
}

func errServerForm(s string) error {
	return fmt.Errorf("config: Servers %q: want host:port, the gRPC address of a server", s)
}
