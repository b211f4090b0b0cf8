package raftnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/advertise"
	"github.com/berth/berth/internal/bootclock"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/placement/certid"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/peers/bootstrap"
	"github.com/berth/berth/raftnode/internal/port"
	"github.com/berth/berth/raftnode/lease"
)

// Defaults for the fields of [Config].
const (
	// MemberTTLDefault is the default duration of a member's lease. A shorter lease could expire
	// during a failover, which takes up to two seconds and renews no leases. A longer one would
	// delay the reassignment of a dead member's placements, which waits 1.25 times the lease.
	MemberTTLDefault = 5 * time.Second
	// ReadLeaseDefault is the default duration of a read lease. When the leader dies, a holder has
	// more than half of its lease left, and a shorter lease would not last until the next election.
	// A longer one would slow down removals, which wait 1.25 times the lease for a dead server.
	ReadLeaseDefault = 3 * time.Second
	// ActivationTimeoutDefault is the default time that a member has to confirm an activation.
	ActivationTimeoutDefault = 5 * time.Second
	// PlacementsMaxDefault is the default limit on placements. With UUIDs as keys, that many take 2
	// GB of memory on each server, and up to twice that under load. The command berth serve
	// derives both limits from its memory instead.
	PlacementsMaxDefault = 50_000_000
	// AlarmsMaxDefault is the default limit on alarms. With UUIDs as keys, that many take 180 MB.
	AlarmsMaxDefault = 1_000_000
)

// ServersMax is the largest number of servers that can form a cluster, which is 9.
const ServersMax = bootstrap.BootstrapServersMax

// Config configures a server. The zero value of each optional field selects its default.
//
// All servers of a cluster share Timing, MemberTTL, ActivationTimeout, ReadLease, BackupAgeMax and the use
// of read leases. For each of those that is unset, a server adopts the value that its cluster was last
// given, and the default only if there is none. To return to a default, set it explicitly.
type Config struct {
	// Name is the server's permanent name. It may contain letters, digits, '.', '_' and '-'.
	// Either Name or Slot is required.
	Name string
	// Slot is a name that outlives the data directory, such as that of a pod. With each new
	// directory, the server takes a new name: the slot, a dot and a random suffix. Once it has caught
	// up, the leader removes the slot's previous server, unless that still responds, and then
	// promotes the new one. The server is not ready until then.
	Slot string
	// DataDir is the directory for the server's durable state. Open creates it if necessary. If it
	// exists, its parent may be read-only or unlistable. Required.
	DataDir string
	// RaftAddress is the host:port on which the server listens for other servers. The default is
	// 127.0.0.1:7421.
	RaftAddress string
	// GRPCAddress is the listen address for gRPC. The default is 127.0.0.1:7420.
	GRPCAddress string
	// HTTPAddress is the listen address for the JSON API, health checks and metrics. The default is
	// 127.0.0.1:7422.
	HTTPAddress string
	// Advertise is the host at which others reach the server. Prefer a host name to an IP address.
	// The default is the host of the listen address, or the machine's name if the server listens on
	// all interfaces.
	Advertise string
	// AllowedHosts lists names that the HTTP port serves besides localhost, IP addresses and the
	// advertised host. "*" allows every name. With TLS, so does an empty list.
	AllowedHosts []string
	// Join lists Raft addresses of the cluster's servers, and may include this server's own.
	// Discovery begins with them on every start. A host name stands for all of its IP addresses,
	// and is resolved again every two seconds.
	Join []string
	// JoinCluster is the ID of the only cluster that the server may belong to. If it is set, the
	// server ignores other clusters at the addresses in Join, never forms a cluster, whatever Expect
	// is, and does not start on a data directory of another cluster.
	JoinCluster string
	// Expect is the number of servers that form a new cluster, from 1 to [ServersMax]. A server
	// with an empty data directory waits until it sees that many. If Expect is 1, the server first
	// waits three election timeouts, so that an existing cluster that knows its name can contact
	// it.
	//
	// If Expect is zero, the server waits for a cluster to join. If Join is empty too, a server with
	// a loopback RaftAddress forms its own cluster. Any other starts only if DataDir has a cluster.
	// A [FirstStart] in DataDir can take the place of Expect.
	Expect int
	// Timing selects the timeout profile: "lan" (the default), "local" or "wan".
	Timing string
	// MemberTTL is the duration of a member's lease, from 1s to 1h. The default is
	// [MemberTTLDefault], or 10s if Timing is "wan". A shorter lease may expire during a failover.
	MemberTTL time.Duration
	// ActivationTimeout is how long a member may take to confirm an activation that it has started,
	// from 100ms to 1h. The default is [ActivationTimeoutDefault].
	ActivationTimeout time.Duration
	// PlacementsMax limits the number of placements. The smallest among the servers applies. At the limit,
	// new placements are rejected and existing ones are unaffected. Concurrent calls may exceed the
	// limit by the number of identities that they place. The default is [PlacementsMaxDefault].
	PlacementsMax int
	// AlarmsMax limits the number of alarms. The smallest among the servers applies. At the limit, setting a
	// new one fails with LIMIT_REACHED. The default is [AlarmsMaxDefault].
	AlarmsMax int
	// ConnectionsMax limits the connections of the gRPC and HTTP ports together. At the limit, the
	// server closes the least recently used ones, but never those of members. The default, and the
	// highest value that takes effect, is the process's limit on open files less 1,024, or half of
	// that limit if that is more.
	ConnectionsMax int
	// ReadLease is the duration of the read leases that this server grants as leader, from 100ms to
	// 1m. A removal waits up to 1.25 times as long if a lease holder does not respond, and after
	// each change of leader. The default is [ReadLeaseDefault].
	ReadLease time.Duration
	// NoReadLeases stops this server from granting and requesting read leases, so that each lookup
	// contacts the leader. Set it if the machine's clock can stop while the machine is paused, or
	// go backwards when a memory snapshot is resumed.
	NoReadLeases bool
	// ReadLeases turns read leases on again in a cluster that has had NoReadLeases.
	ReadLeases bool
	// TLS enables mutual TLS on all three ports. The files are reloaded when they change. The
	// certificate must name the advertised host, and be valid for both server and client
	// authentication under a CA in the CA file. The zero value disables TLS.
	TLS TLSFiles
	// CRLFile is the path of a file of certificate revocation lists, in PEM or DER, from CAs in
	// TLS.CA. The server reloads it when it changes, rejects the revoked certificates on all ports,
	// and closes their open connections. It requires TLS. The default is ca.crl beside TLS.CA,
	// whenever that file exists.
	CRLFile string
	// BackupAgeMax is how old the newest backup may be before the status warns and the metrics show
	// it as overdue. The default is BackupAgeDefault, and zero there means any age. Unlike
	// BackupAgeMax, BackupAgeDefault does not override the cluster's value.
	BackupAgeMax, BackupAgeDefault time.Duration
	// AnyBackupAge removes that limit from a cluster that has had one.
	AnyBackupAge bool
	// Grants give roles to certificates that state none. Each is ROLE=PATTERN, where the pattern
	// matches a common name, a DNS name or a URI, and * matches any text. If several match, the
	// highest role applies. Use the same value on all servers. It requires TLS.
	//
	// A certificate that neither states a role nor is granted one has no access, and the server does
	// not start with such a certificate.
	Grants []string
	// RequireRoles makes the Config invalid without TLS. With TLS, roles are always required.
	RequireRoles bool
	// Insecure allows the server to listen on non-loopback addresses without TLS.
	Insecure bool
	// Development marks a cluster for development or tests, which often meets a new database, or one that an
	// earlier cluster has used. Its members start on any table, instead of only on the table of their kind. Set it on
	// all servers.
	Development bool
	// HistoryMiB is the disk space for a record of how placements ended, which extends the history
	// of an identity. The default, 0, records nothing.
	HistoryMiB int
	// Pprof serves /debug/pprof/ on the HTTP port to callers with the role admin. If it is nil, that
	// path is not found.
	Pprof http.Handler
	// Version is the version that the server reports. The default is "devel".
	Version string
	// TracerProvider receives the spans of API calls whose trace is sampled, from the server that
	// accepts the call to the leader's state machine. If it is nil, nothing is traced, even if
	// there is a global provider.
	TracerProvider trace.TracerProvider
	// Logger receives the log. If it is nil, nothing is logged. The server logs on the goroutines that
	// replicate and serve, so Logger must not block: put a queue in front of a pipe or a socket.
	Logger hclog.Logger
	// AuditLogger receives the audit log, and must not block either. The default is Logger, with the
	// name "audit".
	AuditLogger hclog.Logger
	// LogQueue is the queue that the two loggers write to, or nil if there is none.
	LogQueue LogQueue

	// Seams holds hooks for tests and simulations. Leave it zero in production.
	Seams Seams
}

// LogQueue is a queue between a server's loggers and their destination.
type LogQueue interface {
	// Dropped returns how many lines of each log were lost. The server exports them as metrics.
	Dropped() (server, audit uint64)
	// Flush waits a short time for the queued lines to be written. The server calls it before it
	// exits the process.
	Flush()
}

// TLSFiles holds the paths of three PEM files: Cert is the server's certificate, Key its private
// key, and CA the certificates of the certificate authorities that it trusts. The command "berth
// certs" creates them.
type TLSFiles = mtls.Files

// Network provides a server's listeners and outgoing connections.
type Network = port.Network

// Seams holds test hooks that replace parts of a server's environment. The zero value uses the real
// network, clock and disk.
type Seams struct {
	// Network replaces TCP on all three ports.
	Network Network
	// LookupHost replaces DNS for the names in Join that have several IP addresses. If only Network
	// is set, the server resolves nothing and passes the names to Network.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// Now replaces the lease clock.
	Now func() lease.Instant
	// Intercept is called before each Raft message is sent to another server, and again, with
	// answered set, before the response is processed. It may block. If it returns an error, the
	// message or response fails with that error.
	Intercept func(to, message string, answered bool) error
	// Write is called before each write of the log, the vote or a snapshot. It may block, to
	// simulate a stalled disk. If it returns an error, the write fails with that error.
	Write func(what string) error
	// FeatureLevel overrides the feature level that the server supports, to simulate another
	// version.
	FeatureLevel uint32
	// DefaultStrategy replaces balanced as the default strategy of a new cluster, to simulate an upgraded one.
	DefaultStrategy string
	// Certificate is the certificate that a server without TLS registers, to simulate one.
	Certificate certid.ID
	// SnapshotEntries is the number of log entries between snapshots. A quarter as many are
	// retained after a snapshot. Zero selects the production policy.
	SnapshotEntries uint64
	// KeepProcess makes a disk failure stop only the Node instead of exiting the process.
	KeepProcess bool
}

// withDefaults returns c with defaults in its unset fields, except those that all servers share.
func (c Config) withDefaults() Config {
	set := func(s *string, v string) {
		if *s == "" {
			*s = v
		}
	}
	set(&c.RaftAddress, "127.0.0.1:7421")
	set(&c.GRPCAddress, "127.0.0.1:7420")
	set(&c.HTTPAddress, "127.0.0.1:7422")
	set(&c.Version, "devel")
	if c.Expect == 0 && len(c.Join) == 0 {
		c.Expect = 1
	}
	if c.JoinCluster != "" {
		c.Expect = 0
	}
	if c.AlarmsMax == 0 {
		c.AlarmsMax = AlarmsMaxDefault
	}
	if c.PlacementsMax == 0 {
		c.PlacementsMax = PlacementsMaxDefault
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Seams.Network == nil && c.Seams.LookupHost == nil {
		c.Seams.LookupHost = net.DefaultResolver.LookupHost
	}
	if c.Seams.Network == nil {
		c.Seams.Network = port.TCP{}
	}
	if c.Seams.Now == nil {
		c.Seams.Now = func() lease.Instant { return lease.Instant(bootclock.Now()) }
	}
	if c.Seams.FeatureLevel == 0 {
		c.Seams.FeatureLevel = fsm.FeatureLevel
	}
	return c
}

// FieldError describes an invalid field of a [Config] or [RestoreConfig].
type FieldError struct {
	// Field is the name of the field, and Value its invalid value.
	Field, Value string
	// Rule is the rule that the value breaks. It may also suggest a fix.
	Rule string
}

// Error returns the field, the value and the rule.
func (e *FieldError) Error() string {
	return fmt.Sprintf("config: %s %.80q: %s", e.Field, e.Value, e.Rule)
}

// Validate checks c without accessing the disk or the network. It returns a [*FieldError] for each
// problem, combined with [errors.Join].
func (c Config) Validate() error {
	c = c.withDefaults().withSharedDefaults()
	var errs []error
	invalid := func(field string, value any, rule string, args ...any) {
		errs = append(errs, &FieldError{Field: field, Value: fmt.Sprint(value), Rule: fmt.Sprintf(rule, args...)})
	}
	errs = append(errs, c.nameError())
	if c.DataDir == "" {
		invalid("DataDir", c.DataDir, "must be set")
	}
	for _, a := range []struct{ field, address string }{
		{"RaftAddress", c.RaftAddress},
		{"GRPCAddress", c.GRPCAddress},
		{"HTTPAddress", c.HTTPAddress},
	} {
		host, _, err := net.SplitHostPort(a.address)
		switch {
		case err != nil:
			invalid(a.field, a.address, "must be host:port")
		case !c.Insecure && c.TLS == (TLSFiles{}) && !isLoopback(host):
			invalid(a.field, a.address, "a non-loopback address requires TLS: "+
				"create certificates with berth certs and pass --tls-cert, --tls-key and --tls-ca, "+
				"or disable encryption with --insecure")
		}
	}
	errs = append(errs, tlsFieldErrors(c.TLS.Validate())...)
	if c.CRLFile != "" && c.TLS == (TLSFiles{}) {
		invalid("TLS.CRL", c.CRLFile, "requires TLS: pass --tls-cert, --tls-key and --tls-ca")
	}
	if c.HistoryMiB < 0 || c.HistoryMiB > historyMiBMax {
		invalid("HistoryMiB", c.HistoryMiB, "must be between 0 and %d", historyMiBMax)
	}
	errs = append(errs, c.accessFieldErrors()...)
	// The host and a port must fit into the server's registration.
	if err := placement.ValidateText(c.Advertise, fsm.ServerTextBytesMax-len("[]:65535")); err != nil {
		invalid("Advertise", c.Advertise, "%v", err)
	} else if err := advertise.Validate(c.Advertise); err != nil {
		invalid("Advertise", c.Advertise, "%v", err)
	}
	errs = append(errs, c.allowedHostErrors()...)
	for _, j := range c.Join {
		if host, p, err := net.SplitHostPort(j); err != nil || host == "" || p == "" || advertise.Validate(host) != nil {
			invalid("Join", j, "must be the Raft address of a server, as host:port")
		}
	}
	if c.JoinCluster != "" && !bootstrap.IsClusterID(c.JoinCluster) {
		invalid("JoinCluster", c.JoinCluster, "must be the ID that berth status shows")
	}
	if c.ConnectionsMax < 0 {
		invalid("ConnectionsMax", c.ConnectionsMax, "must be greater than 0")
	}
	if c.Expect < 0 || c.Expect > ServersMax {
		invalid("Expect", c.Expect, "must be between 1 and %d", ServersMax)
	}
	if c.Expect > 1 && len(c.Join) == 0 {
		invalid("Expect", c.Expect, "requires --join, to find the other servers")
	}
	errs = append(errs, c.sharedFieldErrors()...)
	if c.AlarmsMax < 0 {
		invalid("AlarmsMax", c.AlarmsMax, "must be greater than 0")
	}
	if c.PlacementsMax < 0 {
		invalid("PlacementsMax", c.PlacementsMax, "must be greater than 0")
	}
	return errors.Join(errs...)
}

// mustHaveData reports whether the server may start only on a data directory that has a cluster.
// Servers on other machines may have joined it, and after losing its disk it would form a second
// cluster beside theirs. c must not have its defaults yet.
func (c *Config) mustHaveData() bool {
	host, _, err := net.SplitHostPort(c.RaftAddress)
	isReachable := err == nil && !isLoopback(host)
	return isReachable && len(c.Join) == 0 && c.Expect == 0 && c.JoinCluster == ""
}

// noClusterError is the error for an empty data directory, if mustHaveData is true.
func (c *Config) noClusterError() error {
	return &FieldError{Field: "DataDir", Value: c.DataDir, Rule: "has no cluster yet: " +
		"pass --join with the Raft addresses of the cluster's servers, or --expect 1 to form a cluster of one server"}
}

// isLoopback reports whether host is reachable only from this machine.
func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

func (c *Config) timing() raftgroup.Timing {
	t, _ := raftgroup.TimingNamed(c.Timing) // Validate has checked the name
	return t
}

// advertisedAddress returns the address at which others reach a listener that was configured with
// the address given. A host name stays a name; it is not resolved.
func (c *Config) advertisedAddress(given string, listening net.Addr) string {
	host, _, err := net.SplitHostPort(given)
	if err != nil || c.Advertise != "" || host == "" || net.ParseIP(host) != nil {
		return advertise.Address(c.Advertise, listening)
	}
	_, p, err := net.SplitHostPort(listening.String())
	if err != nil {
		return given
	}
	return net.JoinHostPort(strings.TrimSpace(host), p)
}

// readLease returns the duration of the read leases that this server grants, or zero if it grants
// none.
func (c *Config) readLease() time.Duration {
	if c.NoReadLeases {
		return 0
	}
	return c.ReadLease
}
