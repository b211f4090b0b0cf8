package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/advertise"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/placement"
)

func (a *app) certsCommand() *cobra.Command {
	i := &issuing{app: a}
	var c *cobra.Command
	c = command("certs NAME", "Make a certificate", cobra.ExactArgs(1), func(_ context.Context, args []string) error {
		return i.run(args[0], c.Flags().Changed("host"))
	})
	c.Long = `Make a certificate and its key, NAME.crt and NAME.key, signed by the authority in the directory. The first one makes the authority as well: ca.crt,
which everybody needs, and ca.key, which nobody else must have. Whoever has an authority of his own needs none of this.

With --host it is that of a server, which others reach by those names and addresses. Without, it is that of a client or a member.
One of that name is replaced, and who uses it takes the new one from then on: make it anew before it ends. Without --host the new one has the hosts
of the old one.`
	c.Example = `  berth certs s1 --host s1.berth
  berth certs shop`
	c.Flags().StringVar(&i.dir, "dir", "certs", "the directory")
	c.Flags().StringSliceVar(&i.hosts, "host", nil, "names and IP addresses by which a server is reached")
	c.Flags().DurationVar(&i.valid, "valid", 365*24*time.Hour, "how long it is valid")
	return c
}

// issuing is one run of the command.
type issuing struct {
	*app
	dir   string
	hosts []string
	valid time.Duration
}

// certificate is what the command says.
type certificate struct {
	Cert           string   `json:"cert"`
	Key            string   `json:"key"`
	CA             string   `json:"ca"`
	Hosts          []string `json:"hosts,omitempty"`
	NotAfter       string   `json:"notAfter"`
	AuthorityIsNew bool     `json:"authorityIsNew,omitempty"`
}

func (i *issuing) run(name string, server bool) error {
	if err := placement.MemberID(name).Validate(); err != nil || name == "ca" { // the rules of servers' and members' names
		return usage("%q: want the name of a server or a member, and not ca", name)
	}
	if i.valid <= 0 {
		return usage("--valid %v: more than 0 is needed", i.valid)
	}
	if server && (len(i.hosts) == 0 || slices.Contains(i.hosts, "")) {
		return usage("--host: a name or an IP address is needed")
	}
	for _, h := range i.hosts {
		if err := advertise.Validate(h); err != nil {
			return usage("--host %q: %v", h, err)
		}
	}
	authority, made, err := mtls.OpenAuthority(i.dir)
	if err != nil {
		return err
	}
	if left := time.Until(authority.NotAfter()); i.valid > left {
		return usage("--valid %v: the authority in %s ends in %v, and what it has signed with it", i.valid, i.dir, left.Truncate(time.Hour))
	}
	if !server {
		if i.hosts, err = authority.Hosts(name); err != nil {
			return err
		}
	}
	files, err := authority.Issue(name, i.valid, i.hosts...)
	if err != nil {
		return err
	}
	done := certificate{files.Cert, files.Key, files.CA, i.hosts, time.Now().Add(i.valid).UTC().Format(time.RFC3339), made}
	return i.printer.Print(done, func(r *output.Rows) {
		if made {
			r.Line("made an authority: everybody needs %s, and nobody else must have its key", files.CA)
		}
		if !server && len(i.hosts) > 0 {
			r.Line("it is for %s, as the one before", strings.Join(i.hosts, ", "))
		}
		r.Line("--tls-cert %s --tls-key %s --tls-ca %s", safetext.Shell(files.Cert), safetext.Shell(files.Key), safetext.Shell(files.CA))
	})
}
