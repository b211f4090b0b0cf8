package service

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/peertls"
	"github.com/berth/berth/lookupclient/prommetrics"
	"github.com/berth/berth/placement"
)

const (
	listenDefault    = "127.0.0.1:8080"
	cacheDefault     = 100_000
	shutdownDelayMax = time.Hour
	// inFlightDefault is the agent's limit on connections. That many waiting requests take about 700 MB.
	inFlightDefault = 10_000
)

// validate returns an error that names each invalid field and route.
func (s *Service) validate() error {
	errs := []error{s.hostErr}
	invalid := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	for _, r := range slices.Concat(s.routes, s.peerRoutes) {
		if _, hosted := s.Member.Kinds[r.kind]; !hosted {
			invalid("pattern %q: kind %q is not hosted: call Host", r.pattern, r.kind)
		}
		if !strings.Contains(r.pattern, "{key}") && !strings.Contains(r.pattern, "{key...}") {
			invalid("pattern %q: must have the wildcard {key} or {key...}", r.pattern)
		}
	}
	if len(s.peerRoutes) > 0 && s.PeerListen == "" {
		invalid("HandlePeer needs PeerListen, or $BERTH_PEER_LISTEN")
	}
	if s.OnArrival != nil && s.PeerListen == "" {
		invalid("OnArrival needs PeerListen, or $BERTH_PEER_LISTEN")
	}
	if s.ShutdownDelay < lookupclient.Never || s.ShutdownDelay > shutdownDelayMax {
		invalid("invalid ShutdownDelay %v: must be Never, or between 0 and %v", s.ShutdownDelay, shutdownDelayMax)
	}
	if s.MaxInFlight < 0 {
		invalid("invalid MaxInFlight %d: must not be negative", s.MaxInFlight)
	}
	if s.Metrics != nil && s.AdminListen == "" {
		invalid("Metrics needs AdminListen")
	}
	if s.Metrics != nil && s.Client.MeterProvider != nil {
		invalid("both Metrics and Client.MeterProvider are set: choose one")
	}
	if s.Server != nil && (s.Server.Addr != "" || s.Server.Handler != nil) {
		invalid("the Server has an Addr or a Handler: set the Service's Listen and Handler instead")
	}
	if s.servesHTTPS() && s.Trust != nil && s.PeerListen == "" {
		invalid("both Server.TLSConfig and Trust are set: choose one, or set PeerListen")
	}
	return errors.Join(errs...)
}

func (s *Service) servesHTTPS() bool { return s.Server != nil && s.Server.TLSConfig != nil }

// metrics returns [Service.Metrics] or its default, which may be nil.
func (s *Service) metrics() Metrics {
	if s.Metrics == nil && s.AdminListen != "" && s.Client.MeterProvider == nil {
		return prommetrics.New()
	}
	return s.Metrics
}

// openClient opens the client with the defaults of [Service.Client], and returns those settings too. metrics may
// be nil.
func (s *Service) openClient(metrics Metrics) (*lookupclient.Client, lookupclient.Config, error) {
	c := s.Client
	c.Cache = cmp.Or(c.Cache, cacheDefault)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	if metrics != nil {
		c.MeterProvider = metrics
	}
	var env environment
	env.fillClient(&c)
	client, err := lookupclient.Open(c)
	return client, c, env.explain(err)
}

// openTrust returns [Service.Trust] or its default, which is nil without TLS.
func (s *Service) openTrust(client lookupclient.Config) (*peertls.Trust, error) {
	requiresRoles, err := readRequireRoles()
	if err != nil {
		return nil, err
	}
	if s.Trust != nil || s.PeerListen == "" {
		return s.Trust, nil
	}
	config := peertls.Config{TLS: client.TLS, CRLFile: client.CRLFile, Logger: client.Logger}
	if usesTLS(client) { // also if the program has set the files
		config.CRLFile = cmp.Or(config.CRLFile, os.Getenv("BERTH_TLS_CRL"))
	}
	for grant := range strings.SplitSeq(os.Getenv("BERTH_GRANT"), ",") {
		if grant = strings.TrimSpace(grant); grant != "" {
			config.Grants = append(config.Grants, grant)
		}
	}
	hasRules := requiresRoles || len(config.Grants) > 0
	if hasRules && !usesTLS(client) {
		return nil, errors.New("BERTH_REQUIRE_ROLES and BERTH_GRANT need TLS: set BERTH_TLS_CERT, BERTH_TLS_KEY and BERTH_TLS_CA")
	}
	trust, err := peertls.Open(config)
	if errors.Is(err, peertls.ErrNoRole) {
		return nil, fmt.Errorf("%w: issue it with berth certs --role member, or set BERTH_GRANT to the servers' --grant", err)
	}
	if _, ok := errors.AsType[*mtls.FileError](err); ok { // the client has loaded all other files
		return nil, fmt.Errorf("BERTH_TLS_CRL: %w; correct that variable, or unset it", err)
	}
	if err != nil {
		return nil, fmt.Errorf("BERTH_GRANT: %w", err)
	}
	return trust, nil
}

// checkPeerTLS returns an error if the cluster has TLS, but users' requests would cross the network without it.
// address is where the other processes reach this one.
//
// The service cannot turn TLS on by itself: processes that are already running would not understand it, and
// neither would a proxy between the processes.
func (s *Service) checkPeerTLS(client lookupclient.Config, trust *peertls.Trust, address string) error {
	hasPeerTLS := trust != nil || s.servesHTTPS()
	if !usesTLS(client) || hasPeerTLS || isLoopback(address) || s.AllowPlainPeers {
		return nil
	}
	return fmt.Errorf("the cluster has TLS, but the other processes would forward requests to %s over plain HTTP: "+
		"set PeerListen or $BERTH_PEER_LISTEN, and restart all processes together; or set AllowPlainPeers, if a service mesh or the like "+
		"encrypts that traffic, or to run beside processes that lack PeerListen", address)
}

// isLoopback reports whether only this machine can reach a host and port.
func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address) // a malformed address has no host
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// readRequireRoles reports whether BERTH_REQUIRE_ROLES is set. False is an error: the operator expects
// certificates without a role to have access, and a service that ignored it would lock their holders out.
func readRequireRoles() (bool, error) {
	text := strings.TrimSpace(os.Getenv("BERTH_REQUIRE_ROLES"))
	if text == "" {
		return false, nil
	}
	if required, _ := strconv.ParseBool(text); !required {
		return false, fmt.Errorf("invalid BERTH_REQUIRE_ROLES %.80q: %w", text, role.ErrAlwaysRequired)
	}
	return true, nil
}

func usesTLS(c lookupclient.Config) bool { return c.TLS != lookupclient.TLSFiles{} }

var notInName = regexp.MustCompile("[^A-Za-z0-9.]+")

// defaultName returns a member name that differs between processes, and is the same after a restart.
func defaultName(address string) placement.MemberID {
	host, port, _ := net.SplitHostPort(address) // Join rejects a malformed address
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _ = os.Hostname()
	}
	exact := host + "-" + port
	name := strings.TrimLeft(notInName.ReplaceAllString(exact, "-"), ".-")
	if name != exact || len(name) > placement.MemberIDBytesMax {
		name = fmt.Sprintf("%.55s-%08x", name, crc32.ChecksumIEEE([]byte(exact)))
	}
	return placement.MemberID(name)
}
