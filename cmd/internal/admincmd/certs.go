package admincmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/advertise"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/placement"
)

// Certs returns the command berth certs.
func Certs(a *cli.App) *cobra.Command {
	i := &certsCmd{App: a}
	var c *cobra.Command
	c = cli.NewCommand("certs NAME", "Issue a TLS certificate", cobra.ExactArgs(1), func(_ context.Context, args []string) error {
		return i.run(args[0], c.Flags().Changed)
	})
	c.Long = `Issue a certificate and its key, NAME.crt and NAME.key, signed by the certificate authority (CA) in
--dir. The first run also creates the CA and its revocation list: distribute ca.crt to all servers
and clients, and keep ca.key and ca.crl. ca.key is secret. If you have your own CA, you do not need
this command.

--role sets what the holder may do. Each role includes the ones before it:

  reader     look up, list and watch
  client     place, remove and use locks
  member     join and host
  operator   move, drain, block, expire, change kinds and break locks
  admin      remove servers, transfer leadership and save snapshots
  server     take part in Raft

Two roles are separate: metrics can only read /metrics, and backup can only save snapshots.

A new name needs --role or --host. --host implies the role server, for a server that is reached by
those names and addresses. --kinds limits a certificate to those kinds.

An existing certificate with the same name is replaced, and running processes reload it, so run the
command again to renew a certificate before it expires. The new certificate keeps the hosts, the
role and the kinds of the old one, unless a flag replaces them. --kinds '' removes the limit. The
old certificate stays valid until it expires or you revoke it.`
	c.Example = `  berth certs s1 --host s1.berth
  berth certs shop --role member --kinds cart,order
  berth certs alice --role admin`
	c.Flags().StringVar(&i.dir, "dir", "certs", "directory of the CA and the certificates")
	c.Flags().StringSliceVar(&i.hosts, "host", nil, "host names and IP addresses of a server")
	cli.SetSyntax(c.Flags(), cli.Host, "host")
	c.Flags().StringVar(&i.role, "role", "", "role of the holder: "+strings.Join(role.Names(), ", "))
	cli.SetEnum(c.Flags(), "role", role.Names()...)
	c.Flags().StringSliceVar(&i.kinds, "kinds", nil, "the only kinds that the holder may use (default: all)")
	cli.SetSyntax(c.Flags(), cli.Words, "kinds")
	// BERTH_KINDS is usually meant for berth host, and access must not depend on a stray variable.
	cli.IgnoreEnvironment(c.Flags(), "host")
	cli.IgnoreEnvironment(c.Flags(), "role")
	cli.IgnoreEnvironment(c.Flags(), "kinds")
	c.Flags().DurationVar(&i.valid, "valid", 365*24*time.Hour, "validity period of the certificate")
	c.AddCommand(revokeCommand(i, c.Flags()))
	return c
}

// certsCmd implements berth certs.
type certsCmd struct {
	*cli.App
	dir   string
	hosts []string
	role  string
	kinds []string
	valid time.Duration
}

// certsResult is the output of berth certs.
type certsResult struct {
	Cert           string   `json:"cert"`
	Key            string   `json:"key"`
	CA             string   `json:"ca"`
	Hosts          []string `json:"hosts,omitempty"`
	Role           string   `json:"role,omitempty"`
	Kinds          []string `json:"kinds,omitempty"`
	NotAfter       string   `json:"notAfter"`
	AuthorityIsNew bool     `json:"authorityIsNew,omitempty"`
}

func (i *certsCmd) run(name string, given func(flag string) bool) error {
	server := given("host")
	// server and member names follow the same rules
	if err := placement.MemberID(name).Validate(); err != nil || strings.EqualFold(name, "ca") {
		return cli.Usagef("invalid name %q: must be a valid server or member name other than \"ca\"", name)
	}
	if i.valid <= 0 {
		return cli.Usagef("invalid --valid %v: must be greater than 0", i.valid)
	}
	if server && (len(i.hosts) == 0 || slices.Contains(i.hosts, "")) {
		return cli.Usagef("invalid --host: must be a host name or an IP address")
	}
	for _, h := range i.hosts {
		if err := advertise.Validate(h); err != nil {
			return cli.Usagef("invalid --host %q: %v", h, err)
		}
	}
	p, err := i.requestedProfile(given)
	if err != nil {
		return err
	}
	// Before the CA is opened, so that a refused command creates none.
	previous := mtls.FindPrevious(i.dir, name)
	if p, err = completeProfile(name, p, previous, given("kinds")); err != nil {
		return err
	}
	authority, made, err := mtls.OpenAuthority(i.dir)
	if err != nil {
		return err
	}
	if left := time.Until(authority.NotAfter()); i.valid > left {
		return cli.Usagef("invalid --valid %v: the CA in %s expires in %v, and a certificate cannot outlive its CA",
			i.valid, i.dir, left.Truncate(time.Hour))
	}
	files, err := authority.IssueProfile(name, i.valid, p)
	if err != nil {
		return err
	}
	done := certsResult{
		Cert:           files.Cert,
		Key:            files.Key,
		CA:             files.CA,
		Hosts:          p.Hosts,
		Role:           p.Role.String(),
		Kinds:          p.Kinds,
		NotAfter:       time.Now().Add(i.valid).UTC().Format(time.RFC3339),
		AuthorityIsNew: made,
	}
	if !i.Printer.Format.IsJSON() {
		// Not on standard output, which a script may use as the flags of another command.
		i.Logf("issued %s with %s%s", files.Cert, accessText(p), hostsText(p))
	}
	if dropped := droppedHosts(previous.Profile, p); server && len(dropped) > 0 {
		i.Advise(fmt.Sprintf("the new certificate lacks %s, which the previous one had; to keep a host, name it with --host too",
			strings.Join(dropped, ", ")))
	}
	return i.Printer.Print(done, func(r *output.Rows) {
		if made {
			r.Line("created a CA: distribute %s to all servers and clients, and keep its key secret", files.CA)
		}
		if !server && len(p.Hosts) > 0 {
			r.Line("kept the hosts of the previous certificate: %s", strings.Join(p.Hosts, ", "))
		}
		if !given("role") && p.Role != role.Server {
			r.Line("kept the role of the previous certificate: %s", p.Role)
		}
		if !given("kinds") && len(p.Kinds) > 0 {
			r.Line("kept the kinds of the previous certificate: %s", strings.Join(p.Kinds, ", "))
		}
		r.Line("--tls-cert %s --tls-key %s --tls-ca %s", safetext.Shell(files.Cert), safetext.Shell(files.Key), safetext.Shell(files.CA))
	})
}
