package servecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/sdnotify"
	"github.com/berth/berth/cmd/internal/telemetry"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
)

// Serve returns the command berth serve.
func Serve(a *cli.App) *cobra.Command {
	s := &serveCmd{App: a}
	var c *cobra.Command
	c = cli.NewCommand("serve", "Run a server", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		err := cli.RejectZero(c.Flags(), "member-ttl", "activation-timeout", "max-placements", "max-alarms", "read-lease")
		if err == nil {
			err = s.run(ctx, c.Flags())
		}
		return cli.LocateInConfigFile(c.Flags(), err)
	})
	c.Long = `Run one server of a cluster. Use the same command line for every start.

A server with an empty data directory contacts the addresses in --join. If a cluster exists there,
the server joins it. Otherwise, once --expect servers with empty data directories have found each
other, they bootstrap a new cluster. After that, the data directory determines the cluster, and
--join only helps to find peers. Remove --expect then, or the servers would form an empty cluster if
all lost their disks. A --name belongs permanently to its --data-dir: a new disk needs a new name.

Use --slot instead of --name if a server must come back by itself after it has lost its disk, as a
pod does. With each empty data directory it takes a new name, SLOT.SUFFIX, and joins as a non-voter.
The leader then removes the slot's previous server, and promotes the new one. If another cluster may
get the addresses in --join, pass the ID of the right one in --join-cluster.

With --expect 1, a server with an empty data directory bootstraps its own cluster. That is the default
only without --join and with a loopback --raft-addr. Once other servers have joined, replace --expect
by --join, or the server would form a second cluster if it lost its disk.

All servers share --timing, --member-ttl, --activation-timeout, --read-lease, --read-leases and
--max-backup-age. A server that does not set one of them adopts the cluster's value when it starts.
Removing such a flag therefore changes nothing: to return to a default, set it explicitly.

With --tls-cert, --tls-key and --tls-ca, all three ports use mutual TLS and accept certificates
signed by a CA in --tls-ca. The Raft port accepts only server certificates. The HTTP port serves
/livez and /readyz without a client certificate. The files are reloaded when they change. So is ca.crl
beside --tls-ca: the server rejects the certificates in it, and closes their connections.

A certificate's role limits what it may do, and one without a role has no access: see berth certs
--help. For certificates from another CA, --grant matches the common name, a DNS name or a URI, and *
matches any text. If several grants match, the highest role applies. Use the same on all servers.

On SIGTERM or SIGINT, or if its terminal is closed, the server transfers leadership and shuts down
gracefully. On SIGHUP it reloads the TLS files, and log-level from the file in --config.

The server exits with status 1 and a hint if it must not participate: it was removed from the
cluster, the cluster knows its name with another data directory, or its data directory belongs to
another cluster, is in use or is a copy. It exits with status 70 if its disk fails or stalls.`
	c.Example = `  berth serve --name s1 --data-dir /var/lib/berth
  berth serve --config /etc/berth/berth.yaml
  berth serve --config /etc/berth/berth.yaml --check
  berth serve --name s1 --data-dir /var/lib/berth --raft-addr s1.berth:7421 \
      --grpc-addr s1.berth:7420 --http-addr s1.berth:7422 \
      --join s1.berth:7421,s2.berth:7421,s3.berth:7421 --expect 3 \
      --tls-cert certs/s1.crt --tls-key certs/s1.key --tls-ca certs/ca.crt`
	f := c.Flags()
	cli.AddConfigFlag(f)
	f.BoolVar(&s.check, "check", false, "validate the settings and the TLS files, and exit without starting")
	cli.IgnoreEnvironment(f, "check")
	f.StringVar(&s.config.Name, "name", "", "permanent name of the server (required, unless --slot is set)")
	f.StringVar(&s.config.Slot, "slot", "",
		"name that outlives the data directory, such as a pod's; "+
			"a server with a new directory replaces the slot's previous one")
	f.StringVar(&s.config.DataDir, "data-dir", "", "data directory (required)")
	f.StringVar(&s.config.RaftAddress, "raft-addr", "127.0.0.1:7421", "listen address for Raft traffic between servers")
	f.StringVar(&s.config.GRPCAddress, "grpc-addr", "127.0.0.1:7420", "gRPC listen address")
	f.StringVar(&s.config.HTTPAddress, "http-addr", "127.0.0.1:7422", "HTTP listen address, for the JSON API, health checks and metrics")
	cli.SetSyntax(f, cli.Address, "raft-addr", "grpc-addr", "http-addr")
	f.StringVar(&s.config.Advertise, "advertise", "", "host to advertise to other processes (default: the listen host)")
	cli.SetSyntax(f, cli.Host, "advertise")
	f.StringSliceVar(&s.config.AllowedHosts, "allowed-hosts", nil,
		"host names that the HTTP port serves besides localhost, IP addresses and the advertised host; * for any")
	f.StringSliceVar(&s.config.Join, "join", nil, "Raft addresses of one or more of the cluster's servers; may include this server")
	cli.SetSyntax(f, cli.Address, "join")
	cli.SetSyntax(f, cli.Words, "join")
	f.StringVar(&s.config.JoinCluster, "join-cluster", "",
		"ID of the only cluster that the server may belong to; it then never bootstraps one")
	f.IntVar(&s.config.Expect, "expect", 0, "number of servers that bootstrap a new cluster (default 1 on loopback without --join)")
	cli.AddAlias(f, "expect", "bootstrap-expect")
	f.StringVar(&s.config.Timing, "timing", "lan", "timeout profile: lan, local or wan")
	cli.SetEnum(f, "timing", "lan", "local", "wan")
	f.DurationVar(&s.config.MemberTTL, "member-ttl", 0, "duration of a member's lease (default 5s, or 10s with --timing wan)")
	f.DurationVar(&s.config.ActivationTimeout, "activation-timeout", raftnode.ActivationTimeoutDefault,
		"confirmation timeout: time for a member to confirm an activation, unless its kind has --confirm-within")
	f.IntVar(&s.config.PlacementsMax, "max-placements", 0,
		"maximum number of placements; the smallest among the servers applies (default: what fits into memory)")
	f.IntVar(&s.config.AlarmsMax, "max-alarms", 0,
		"maximum number of alarms; the smallest among the servers applies (default: what fits into memory)")
	f.DurationVar(&s.config.BackupAgeMax, "max-backup-age", 36*time.Hour,
		"age at which the status and the alerts report the newest backup as too old; 0 for never")
	f.IntVar(&s.config.HistoryMiB, "history-mib", 0,
		"disk space in MiB, up to 8192, to record how placements ended, for berth lookup --history (default: none)")
	f.IntVar(&s.config.ConnectionsMax, "max-connections", 0,
		"maximum number of gRPC and HTTP connections (default and at most: the open-file limit less a reserve)")
	f.DurationVar(&s.config.ReadLease, "read-lease", raftnode.ReadLeaseDefault,
		"duration of the read lease under which a server serves lookups locally")
	f.StringVar(&s.leases, "read-leases", "on",
		"on or off; if off, every lookup goes to the leader; use off if pausing a machine can stop its clock")
	cli.SetEnum(f, "read-leases", "on", "off")
	cli.AddTLSFlags(f, &s.config.TLS)
	addTrustFlags(f, &s.config.CRLFile, &s.config.RequireRoles, &s.config.Grants)
	f.BoolVar(&s.config.Insecure, "insecure", false, "allow listening on non-loopback addresses without TLS")
	f.BoolVar(&s.pprof, "pprof", false, "serve Go's profiler at /debug/pprof/ on the HTTP port; with TLS, it needs the role admin")
	addOTLPFlag(f, &s.otlp)
	f.StringVar(&s.level, "log-level", "info", "trace, debug, info, warn or error")
	cli.SetEnum(f, "log-level", "trace", "debug", "info", "warn", "error")
	f.StringVar(&s.format, "log-format", "text", "format of the log on standard error: text or json")
	cli.SetEnum(f, "log-format", "text", "json")
	addUntilEOFFlag(f, &s.eof)
	f.Uint64Var(&s.config.Seams.SnapshotEntries, "snapshot-entries", 0, "number of log entries between snapshots (for tests)")
	_ = f.MarkHidden("snapshot-entries")
	f.BoolVar(&s.config.Development, "development", false, "let members start on any database table; for berth dev and berth fault app")
	_ = f.MarkHidden("development")
	cli.GroupFlags(c,
		cli.FlagGroup{Title: "Basics", Flags: "name data-dir config check"},
		cli.FlagGroup{Title: "Addresses", Flags: "raft-addr grpc-addr http-addr advertise allowed-hosts"},
		cli.FlagGroup{Title: "Cluster", Flags: "join expect slot join-cluster"},
		cli.FlagGroup{Title: "Security", Flags: "tls-cert tls-key tls-ca tls-crl grant insecure"},
		cli.FlagGroup{Title: "Timing", Flags: "timing member-ttl activation-timeout read-lease read-leases"},
		cli.FlagGroup{Title: "Limits", Flags: "max-placements max-alarms max-connections"},
		cli.FlagGroup{Title: "Monitoring", Flags: "log-level log-format otlp-endpoint history-mib max-backup-age pprof"},
	)
	return c
}

// addTrustFlags adds the flags that decide which certificates of the trusted CAs a port accepts.
func addTrustFlags(f *pflag.FlagSet, crl *string, requireRoles *bool, grants *[]string) {
	f.StringVar(crl, "tls-crl", "", "file with certificate revocation lists; see berth certs revoke (default: ca.crl beside --tls-ca, if it exists)")
	f.VarPF(requireRolesValue{requireRoles}, "require-roles", "", "fail without TLS; false is an error").NoOptDefVal = "true"
	_ = f.MarkHidden("require-roles")
	f.StringSliceVar(grants, "grant", nil, "ROLE=PATTERN: give a role to matching certificates that state none; repeatable")
}

// addUntilEOFFlag adds the hidden flag for a process that must not outlive its parent.
func addUntilEOFFlag(f *pflag.FlagSet, fd *int) {
	f.IntVar(fd, "until-eof", 0, "exit when this file descriptor reaches EOF")
	_ = f.MarkHidden("until-eof")
}

// cancelOnEOF returns a context that is canceled when fd reaches EOF. An fd of zero disables that.
func cancelOnEOF(ctx context.Context, fd int) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if fd > 0 {
		go func() {
			defer cancel()
			_, _ = io.Copy(io.Discard, os.NewFile(uintptr(fd), "parent"))
		}()
	}
	return ctx, cancel
}

// serveCmd implements berth serve.
type serveCmd struct {
	*cli.App
	config        raftnode.Config
	level, format string
	leases, otlp  string
	eof           int
	pprof, check  bool
	telemetry     *telemetry.Telemetry
	node          atomic.Pointer[raftnode.Node] // the last one that was opened
}

func (s *serveCmd) run(ctx context.Context, flags *pflag.FlagSet) error {
	ctx, cancel := cancelOnEOF(ctx, s.eof)
	defer cancel()
	level, err := parseLogLevel(s.level)
	if err != nil {
		return err
	}
	if s.format != "text" && s.format != "json" {
		return cli.Usagef("invalid --log-format %q: must be text or json", s.format)
	}
	if s.leases != "on" && s.leases != "off" {
		return cli.Usagef("invalid --read-leases %q: must be on or off", s.leases)
	}
	s.leaveUnsetToCluster(flags)
	if s.check {
		return s.runCheck()
	}
	log := newServerLog(s.App, s.label(), level, s.format == "json")
	defer log.Flush()
	s.config.Logger, s.config.AuditLogger, s.config.LogQueue = log.server, log.audit, log
	watchHangups(ctx, cancel, func() { s.reload(flags, log) })
	for _, note := range s.EnvironmentNotes {
		s.config.Logger.Info(note)
	}
	s.config.Version = cli.BuildVersion().Version
	if s.telemetry, err = startTelemetry(s.otlp, "berth", s.label(), func(text string) { s.config.Logger.Warn(text) }); err != nil {
		return err
	}
	defer s.telemetry.Close()
	s.config.TracerProvider = s.telemetry.TracerProvider()
	if s.pprof {
		s.config.Pprof = pprofHandler()
	}
	fitLimitsToMemory(&s.config, usableMemory())
	floor := reserveHeapFloor(serverHeapFloor)
	defer runtime.KeepAlive(floor)
	go followCgroup(ctx, memlimit.FromCgroup, len(floor), s.config.Logger)
	for {
		err := s.runNode(ctx)
		if !errors.Is(err, raftnode.ErrReopen) {
			return s.explainSlot(err)
		}
		s.config.Logger.Info("reopening the server", "reason", err)
	}
}

// leaveUnsetToCluster removes the flags' defaults from the settings that all servers share, so that the
// server adopts the cluster's values for those that the operator has not set.
func (s *serveCmd) leaveUnsetToCluster(flags *pflag.FlagSet) {
	c := &s.config
	if !flags.Changed("timing") {
		c.Timing = ""
	}
	if !flags.Changed("activation-timeout") {
		c.ActivationTimeout = 0
	}
	if !flags.Changed("read-lease") {
		c.ReadLease = 0
	}
	if flags.Changed("read-leases") {
		c.ReadLeases, c.NoReadLeases = s.leases == "on", s.leases == "off"
	}
	if flags.Changed("max-backup-age") {
		c.AnyBackupAge = c.BackupAgeMax == 0
	} else {
		c.BackupAgeMax, c.BackupAgeDefault = 0, c.BackupAgeMax
	}
}

// label returns what the operator calls this server.
func (s *serveCmd) label() string { return cmp.Or(s.config.Name, s.config.Slot) }

// explainSlot amends a hint that asks for another --name, which a server in a slot does not take.
func (s *serveCmd) explainSlot(err error) error {
	refused, ok := errors.AsType[*raftnode.RefusedError](err)
	if ok && s.config.Slot != "" && strings.Contains(refused.Next, "under a new") {
		refused.Next += "; with --slot, an empty --data-dir is enough: the server takes a new name, and the leader removes the old one"
	}
	return err
}

// announce prints the server's addresses on standard output. Collectors often merge that with the
// log, so the line is a JSON log record if the others are.
func (s *serveCmd) announce(node *raftnode.Node, self *apiv1.ServerStatusResponse) error {
	line := fmt.Sprintf("%s listens: gRPC %s, HTTP %s, Raft %s", self.Name, self.GrpcAddress, self.HttpAddress, self.RaftAddress)
	if grpc, http, raft := node.ListenAddrs(); grpc != self.GrpcAddress || http != self.HttpAddress || raft != self.RaftAddress {
		line += fmt.Sprintf(" (as advertised; bound to %s, %s, %s)", grpc, http, raft)
	}
	if s.format == "json" && s.Printer.Format == output.Table {
		hclog.New(&hclog.LoggerOptions{Name: s.label(), Output: s.Printer.Out, JSONFormat: true}).Info(line)
		return nil
	}
	return s.Printer.Print(self, func(r *output.Rows) { r.Line("%s", line) })
}

// runCheck implements --check.
func (s *serveCmd) runCheck() error {
	if err := telemetry.CheckEndpoint(s.otlp); err != nil {
		return cli.Usagef("invalid --otlp-endpoint %w", err)
	}
	if err := s.config.Check(); err != nil {
		return cli.FlagErrors(err)
	}
	return s.Printer.Print(map[string]bool{"valid": true}, func(r *output.Rows) { r.Line("the configuration of %s is valid", s.label()) })
}

// closeTimeout bounds a graceful shutdown, including the leadership transfer.
const closeTimeout = 10 * time.Second

// runNode opens the node and runs it until ctx is done or the node stops.
func (s *serveCmd) runNode(ctx context.Context) error {
	node, err := openNode(ctx, s.config)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	if err != nil {
		return cli.FlagErrors(err)
	}
	s.node.Store(node)
	s.telemetry.Measure(node.Metrics())
	self := &apiv1.ServerStatusResponse{
		Name: node.Name(), Cluster: node.Cluster(), Version: s.config.Version,
		GrpcAddress: node.GRPCAddr(), HttpAddress: node.HTTPAddr(), RaftAddress: node.RaftAddr(),
	}
	if err := s.announce(node, self); err != nil {
		return errors.Join(err, node.Close(ctx))
	}
	systemd := sdnotify.New(s.config.Logger.Warn)
	running, stop := context.WithCancel(ctx)
	defer stop()
	go systemd.ReportStart(running, node)
	select {
	case <-node.Done():
		return node.Wait()
	case <-ctx.Done():
	}
	s.config.Logger.Info("shutting down")
	systemd.Stopping()
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	return cli.DuringShutdown(node.Close(end))
}
