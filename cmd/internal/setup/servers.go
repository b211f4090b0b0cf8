package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/raftnode"
)

// Server is a server's name, and the host at which others reach it.
type Server struct {
	Name, Host string

	previous mtls.Previous // the certificate that the server had before this run
}

// IsKnown reports whether the server had a certificate before this run.
func (s Server) IsKnown() bool { return s.previous.Found }

func (s Server) hasSameName(other Server) bool { return s.Name == other.Name }

// Archive returns the file name of the server's archive.
func (s Server) Archive() string { return s.Name + ".tar" }

// addresses returns each server's address with the given port.
func addresses(servers []Server, port string) (list []string) {
	for _, s := range servers {
		list = append(list, net.JoinHostPort(s.Host, port))
	}
	return list
}

// hostBytesMax is the longest name that DNS allows.
const hostBytesMax = 253

var (
	// hostName matches a host name in lower case. Hosts appear in shell commands and in YAML, so it allows no
	// character that a shell, ssh or YAML would interpret.
	// It is compiled at its first use, because every command of berth would pay for that at its start.
	hostName = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^([a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?\.)*[a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?$`)
	})
	// onlyDigits matches a mistyped IPv4 address.
	onlyDigits = regexp.MustCompile(`^[0-9.]+$`)
)

// parseHosts returns the hosts in their canonical spelling. It returns an error if a host is repeated.
func parseHosts(arguments []string) (hosts []string, err error) {
	for _, argument := range arguments {
		host, err := parseHost(argument)
		if err != nil {
			return nil, cli.Usagef("invalid host %.80q: %w", argument, err)
		}
		if slices.Contains(hosts, host) {
			return nil, cli.Usagef("the host %s is repeated: each server needs its own machine", host)
		}
		hosts = append(hosts, host)
	}
	return hosts, nil
}

func parseHost(text string) (string, error) {
	if ip, err := netip.ParseAddr(text); err == nil {
		if ip = ip.Unmap(); ip.IsUnspecified() || ip.IsMulticast() || ip.Zone() != "" {
			return "", errors.New("must be an address at which other machines reach the server")
		}
		return ip.String(), nil
	}
	host := strings.ToLower(text)
	if len(host) > hostBytesMax || !hostName().MatchString(host) || onlyDigits.MatchString(host) {
		return "", errors.New("must be one host name or IP address, such as s1.example, without a user or a port")
	}
	return host, nil
}

// findServers returns the servers that have a certificate in [CertsDir], even a revoked or expired one. A
// certificate can name several hosts, and each Server has the first of them.
func findServers() (servers []Server, err error) {
	entries, err := os.ReadDir(CertsDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, entry := range entries {
		name, isCertificate := strings.CutSuffix(entry.Name(), ".crt")
		if !isCertificate {
			continue
		}
		cert := mtls.FindPrevious(CertsDir, name)
		if len(cert.Hosts) == 0 || (cert.Role != role.Server && cert.Role != role.None) {
			continue
		}
		cert.Hosts, err = parseHosts(cert.Hosts)
		switch {
		case err == nil:
			servers = append(servers, Server{name, cert.Hosts[0], cert})
		case !cert.Revoked:
			return nil, fmt.Errorf("cannot tell the server's host from %s: %w", filepath.Join(CertsDir, entry.Name()), err)
		}
	}
	return servers, nil
}

// nameServers returns the server on each host. A known server keeps its name. A new one is named after the first
// label of its host, such as s1 for s1.example. It gets the whole host instead if another certificate has that
// name, or if two hosts share the label, as berth.eu and berth.us do.
func nameServers(hosts []string, known []Server) (servers []Server, err error) {
	labels := map[string]int{}
	for _, host := range hosts {
		labels[shortName(host)]++
	}
	for _, host := range hosts {
		s, err := knownServer(host, known)
		if err != nil {
			return nil, err
		}
		if !s.IsKnown() {
			if s.Name = shortName(host); labels[s.Name] > 1 || isTaken(s.Name) {
				s.Name = fullName(host)
			}
			if isTaken(s.Name) {
				return nil, cli.Usagef("cannot name the server at %s: the name %s belongs to another certificate in %s; "+
					"use another host name", host, s.Name, CertsDir)
			}
		}
		if slices.ContainsFunc(servers, s.hasSameName) {
			return nil, cli.Usagef("the server %s is repeated: %s is another of its hosts", s.Name, host)
		}
		s.Host = host
		servers = append(servers, s)
	}
	return servers, nil
}

// knownServer returns the server whose certificate names host, or the zero Server. A revoked certificate counts
// only if no other names the host.
func knownServer(host string, known []Server) (found Server, err error) {
	for _, s := range known {
		switch {
		case !slices.Contains(s.previous.Hosts, host):
		case !found.IsKnown() || found.previous.Revoked:
			found = s
		case !s.previous.Revoked:
			return Server{}, cli.Usagef("the certificates of both %s and %s name %s: pass the server's own host, "+
				"or revoke the certificate that is not in use", found.Name, s.Name, host)
		}
	}
	return found, nil
}

// checkSlots returns an error unless the name of each of the servers can be a slot in a cluster of all.
func checkSlots(servers, all []Server) error {
	for _, s := range servers {
		if len(s.Name) > raftnode.SlotBytesMax {
			return cli.Usagef("cannot name the server at %s: a name has at most %d bytes", s.Host, raftnode.SlotBytesMax)
		}
		for _, other := range all {
			if s.Name != other.Name && (raftnode.InSlot(s.Name, other.Name) || raftnode.InSlot(other.Name, s.Name)) {
				return cli.Usagef("cannot name the server at %s: the cluster would take %s and %s for two disks of one server; "+
					"use another host name", s.Host, s.Name, other.Name)
			}
		}
	}
	return nil
}

// shortName returns the first label of a host name, or the full name of an IP address.
func shortName(host string) string {
	if net.ParseIP(host) != nil {
		return fullName(host)
	}
	label, _, _ := strings.Cut(host, ".")
	return label
}

// fullName returns the whole host as a server's name. A name has no colon and begins with a letter or a
// digit, so an IPv6 address such as ::1 becomes ip---1.
func fullName(host string) string {
	if strings.Contains(host, ":") {
		return "ip-" + strings.ReplaceAll(host, ":", "-")
	}
	return host
}

// isTaken reports whether name is reserved for the CA or the operator, or whether the CA has ever issued a
// certificate with that name.
func isTaken(name string) bool {
	return name == "ca" || name == AdminName || mtls.FindPrevious(CertsDir, name).Found
}
