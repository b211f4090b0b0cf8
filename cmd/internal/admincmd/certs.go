package admincmd

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/advertise"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/placement"
)

// Certs returns the command berth certs.
func Certs(a *cli.App) *cobra.Command {
	i := &certsCmd{App: a}
	var c *cobra.Command
	c = cli.NewCommand("certs NAME", "Issue a TLS certificate", cobra.ExactArgs(1), func(_ context.Context, args []string) error {
		return i.run(args[0], c.Flags().Changed("host"))
	})
	c.Long = `Issue a certificate and its key, NAME.crt and NAME.key, signed by the certificate authority (CA) in
--dir. The first run also creates the CA: distribute ca.crt to all servers and clients, and keep
ca.key secret. If you have your own CA, you do not need this command.

With --host, the certificate is for a server that is reached by those names and addresses. Without
it, the certificate is for a client or a member.

An existing certificate with the same name is replaced, and running processes reload it, so run the
command again to renew a certificate before it expires. Without --host, the new certificate keeps
the hosts of the old one.`
	c.Example = `  berth certs s1 --host s1.berth
  berth certs shop`
	c.Flags().StringVar(&i.dir, "dir", "certs", "directory of the CA and the certificates")
	c.Flags().StringSliceVar(&i.hosts, "host", nil, "host names and IP addresses of a server")
	c.Flags().DurationVar(&i.valid, "valid", 365*24*time.Hour, "validity period of the certificate")
	return c
}

// certsCmd implements berth certs.
type certsCmd struct {
	*cli.App
	dir   string
	hosts []string
	valid time.Duration
}

// certsResult is the output of berth certs.
type certsResult struct {
	Cert           string   `json:"cert"`
	Key            string   `json:"key"`
	CA             string   `json:"ca"`
	Hosts          []string `json:"hosts,omitempty"`
	NotAfter       string   `json:"notAfter"`
	AuthorityIsNew bool     `json:"authorityIsNew,omitempty"`
}

func (i *certsCmd) run(name string, server bool) error {
	// server and member names follow the same rules
	if err := placement.MemberID(name).Validate(); err != nil || name == "ca" {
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
	authority, made, err := mtls.OpenAuthority(i.dir)
	if err != nil {
		return err
	}
	if left := time.Until(authority.NotAfter()); i.valid > left {
		return cli.Usagef("invalid --valid %v: the CA in %s expires in %v, and a certificate cannot outlive its CA", i.valid, i.dir, left.Truncate(time.Hour))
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
	done := certsResult{files.Cert, files.Key, files.CA, i.hosts, time.Now().Add(i.valid).UTC().Format(time.RFC3339), made}
	return i.Printer.Print(done, func(r *output.Rows) {
		if made {
			r.Line("created a CA: distribute %s to all servers and clients, and keep its key secret", files.CA)
		}
		if !server && len(i.hosts) > 0 {
			r.Line("kept the hosts of the previous certificate: %s", strings.Join(i.hosts, ", "))
		}
		r.Line("--tls-cert %s --tls-key %s --tls-ca %s", safetext.Shell(files.Cert), safetext.Shell(files.Key), safetext.Shell(files.CA))
	})
}
