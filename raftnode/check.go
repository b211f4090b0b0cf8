package raftnode

import (
	"errors"
	"net"
	"os"
	"slices"
	"syscall"

	"github.com/berth/berth/raftnode/internal/consensus/storage"
)

// Check returns what [Config.Validate] does. If that finds nothing, it also loads the TLS files and
// verifies the certificate as the running server would. It changes nothing, opens no port and does
// not lock the data directory, so it is safe while a server with this configuration runs.
func (c Config) Check() error {
	if err := c.Validate(); err != nil {
		return err
	}
	n := &Node{config: c.withDefaults()}
	var errs []error
	if info, err := os.Stat(c.DataDir); (err == nil && !info.IsDir()) || errors.Is(err, syscall.ENOTDIR) {
		errs = append(errs, &FieldError{Field: "DataDir", Value: c.DataDir, Rule: "must be a directory"})
	}
	if c.mustHaveData() && storage.HasNoCluster(c.DataDir) {
		errs = append(errs, c.noClusterError())
	}
	hosts := map[int][]string{} // by port
	advertised := func(field, address string) string {
		host, service, _ := net.SplitHostPort(address) // Validate has parsed it
		port, err := net.LookupPort("tcp", service)
		switch {
		case err != nil:
			errs = append(errs, &FieldError{Field: field, Value: address, Rule: "the port must be a number up to 65535"})
		case port != 0 && slices.ContainsFunc(hosts[port], func(other string) bool { return hostsOverlap(host, other) }):
			errs = append(errs, &FieldError{Field: field, Value: address, Rule: "must differ from the server's other addresses"})
		}
		hosts[port] = append(hosts[port], host)
		return n.config.advertisedAddress(address, &net.TCPAddr{IP: net.ParseIP(host), Port: port})
	}
	n.raftAddress, n.grpcAddress = advertised("RaftAddress", n.config.RaftAddress), advertised("GRPCAddress", n.config.GRPCAddress)
	n.httpAddress = advertised("HTTPAddress", n.config.HTTPAddress)
	for _, address := range c.Join {
		if slices.Contains([]string{n.grpcAddress, n.httpAddress, n.config.GRPCAddress, n.config.HTTPAddress}, address) {
			errs = append(errs, &FieldError{
				Field: "Join",
				Value: address,
				Rule:  "must be a Raft address, but is this server's gRPC or HTTP address",
			})
		}
	}

	n.security = newSecurity(&n.config, &n.addresses)
	if err := n.openKeys(); err != nil {
		return errors.Join(append(errs, tlsFieldErrors(err)...)...)
	}
	if err := n.checkOwnRole(); err != nil {
		return errors.Join(append(errs, err)...)
	}
	if n.keys != nil {
		s := n.certificateStatus()
		if s.Invalid != nil {
			errs = append(errs, &FieldError{Field: "TLS.Cert", Value: c.TLS.Cert, Rule: oneLine(s.Invalid)})
		}
		if s.IncompleteCRL != nil {
			errs = append(errs, &FieldError{Field: "TLS.CRL", Value: n.keys.CRLPath(), Rule: oneLine(s.IncompleteCRL)})
		}
	}
	return errors.Join(errs...)
}

// hostsOverlap reports whether listeners on the two hosts cannot have the same port.
func hostsOverlap(a, b string) bool {
	isWildcard := func(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }
	return a == b || isWildcard(a) || isWildcard(b)
}
