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

// requestedProfile returns the profile that the flags describe. Without --role, it has no role.
func (i *certsCmd) requestedProfile(given func(flag string) bool) (p mtls.Profile, err error) {
	p.Hosts, p.Kinds = i.hosts, slices.Compact(slices.Sorted(slices.Values(i.kinds)))
	if given("role") {
		if p.Role, err = role.Parse(i.role); err != nil {
			return p, cli.Usagef("invalid --role: %v", err)
		}
	}
	if given("host") && given("role") && p.Role != role.Server {
		return p, cli.Usagef("invalid --role %s: --host implies the role server", p.Role)
	}
	if len(p.Kinds) > certKindsMax {
		return p, cli.Usagef("invalid --kinds: %d kinds, at most %d are allowed", len(p.Kinds), certKindsMax)
	}
	for _, kind := range p.Kinds {
		if err := placement.ValidateKind(kind); err != nil {
			return p, cli.Usagef("invalid --kinds: %v", err)
		}
	}
	return p, nil
}

// completeProfile fills in what the flags have left out of p from the previous certificate of that
// name. It refuses if the result would have access that was neither requested nor held before.
func completeProfile(name string, p mtls.Profile, previous mtls.Previous, kindsGiven bool) (_ mtls.Profile, err error) {
	if p.Role == role.None {
		if p.Role, err = impliedRole(name, len(p.Hosts) > 0, previous); err != nil {
			return p, err
		}
	}
	if !kindsGiven {
		p.Kinds = previous.Kinds
	}
	if p.Role == role.Server && len(p.Hosts) == 0 {
		p.Hosts = previous.Hosts
	}
	switch {
	case p.Role == role.Server && len(p.Hosts) == 0:
		return p, cli.Usagef("invalid --role server: a server's certificate needs --host")
	case p.Role != role.Server && wasServer(previous) && previous.InPlace:
		// A server that runs on that file would load it, and lose its peers.
		return p, cli.Usagef("invalid --role %s: %s.crt is a server's certificate; "+
			"use another name, or delete that file first", p.Role, name)
	}
	return p, checkKindsApply(p)
}

// impliedRole returns the role of a certificate for which --role was not given.
func impliedRole(name string, hostsGiven bool, previous mtls.Previous) (role.Role, error) {
	roles := strings.Join(role.Names(), ", ")
	switch {
	case hostsGiven && previous.Found && !wasServer(previous):
		return role.None, cli.Usagef("%s is not a server, and --host would give it full access: "+
			"omit --host, or add --role server", name)
	case hostsGiven:
		return role.Server, nil
	case !previous.Found:
		return role.None, cli.Usagef("the new name %s needs --role, or --host for a server; the roles are %s", name, roles)
	case previous.Revoked:
		return role.None, cli.Usagef("the last certificate of %s is revoked: to give it access again, pass --role", name)
	case wasServer(previous):
		return role.Server, nil
	case previous.Role == role.None:
		return role.None, cli.Usagef("--role is required: the last certificate of %s has no role; the roles are %s", name, roles)
	case previous.Role == role.Invalid:
		return role.None, cli.Usagef("--role is required: the last certificate of %s has an unknown role, or several", name)
	}
	return previous.Role, nil
}

// wasServer reports whether the previous certificate is a server's. The oldest state no role.
func wasServer(previous mtls.Previous) bool {
	return previous.Role == role.Server || (previous.Role == role.None && len(previous.Hosts) > 0)
}

func checkKindsApply(p mtls.Profile) error {
	if len(p.Kinds) > 0 && (p.Role >= role.Admin || p.Role == role.Backup) {
		return cli.Usagef("the role %s cannot be limited to kinds, because it acts on the whole cluster; "+
			"choose another role, or pass --kinds ''", p.Role)
	}
	return nil
}

// accessText describes the role and the kinds of a certificate.
func accessText(p mtls.Profile) string {
	if len(p.Kinds) == 0 {
		return "the role " + p.Role.String() + ", for all kinds"
	}
	return "the role " + p.Role.String() + ", for the kinds " + strings.Join(p.Kinds, ",")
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
