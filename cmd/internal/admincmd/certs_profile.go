package admincmd

import (
	"net"
	"slices"
	"strings"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/placement"
)

// certKindsMax keeps a certificate small, and the header that names its holder to the leader.
const certKindsMax = 100

// requestedProfile returns the profile that the flags describe.
func (i *certsCmd) requestedProfile(given func(flag string) bool) (p mtls.Profile, err error) {
	p.Hosts, p.Kinds = i.hosts, slices.Compact(slices.Sorted(slices.Values(i.kinds)))
	if given("role") {
		if p.Role, err = role.Parse(i.role); err != nil {
			return p, cli.Usagef("invalid --role: %v", err)
		}
	}
	if given("host") {
		if given("role") && p.Role != role.Server {
			return p, cli.Usagef("invalid --role %s: --host implies the role server", p.Role)
		}
		p.Role = role.Server
	}
	if len(p.Kinds) > certKindsMax {
		return p, cli.Usagef("invalid --kinds: %d kinds, at most %d are allowed", len(p.Kinds), certKindsMax)
	}
	for _, kind := range p.Kinds {
		if err := placement.ValidateKind(kind); err != nil {
			return p, cli.Usagef("invalid --kinds: %v", err)
		}
	}
	return p, checkKindsApply(p)
}

// renewedProfile completes p, which has no hosts, from the certificate that it replaces, so that a
// renewal never widens access by omission. previous is the zero value if there is none.
func renewedProfile(name string, p, previous mtls.Profile, kindsGiven bool) (mtls.Profile, error) {
	p.Hosts = previous.Hosts
	if !kindsGiven {
		p.Kinds = previous.Kinds
	}
	switch server := len(p.Hosts) > 0; {
	case server && p.Role != role.None && p.Role != role.Server:
		return p, cli.Usagef("invalid --role %s: %s.crt is a server's certificate; "+
			"use another name, or delete that file first", p.Role, name)
	case server:
		p.Role = role.Server
	case p.Role == role.Server:
		return p, cli.Usagef("invalid --role server: a server's certificate needs --host")
	case p.Role == role.None && previous.Role == role.Invalid:
		return p, cli.Usagef("--role is required: %s.crt has an unknown role, or several", name)
	case p.Role == role.None:
		p.Role = previous.Role
	}
	return p, checkKindsApply(p)
}

func checkKindsApply(p mtls.Profile) error {
	if len(p.Kinds) > 0 && (p.Role >= role.Admin || p.Role == role.Backup) {
		return cli.Usagef("the role %s cannot be limited to kinds, because it acts on the whole cluster; "+
			"choose another role, or pass --kinds ''", p.Role)
	}
	return nil
}

// hostsText continues the description of a server's certificate. It is empty for any other.
func hostsText(p mtls.Profile) string {
	if len(p.Hosts) == 0 {
		return ""
	}
	return ", and the hosts " + strings.Join(p.Hosts, ",")
}

// droppedHosts returns the hosts of the last certificate that the issued one lacks.
func droppedHosts(last, issued mtls.Profile) (dropped []string) {
	for _, host := range last.Hosts {
		if !slices.ContainsFunc(issued.Hosts, func(other string) bool { return isSameHost(host, other) }) {
			dropped = append(dropped, host)
		}
	}
	return dropped
}

// isSameHost compares two names or IP addresses. A certificate stores an address in its own notation.
func isSameHost(a, b string) bool {
	return strings.EqualFold(a, b) || (net.ParseIP(a) != nil && net.ParseIP(a).Equal(net.ParseIP(b)))
}
