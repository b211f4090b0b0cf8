package admincmd

import (
	"context"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// httpPorts is the part of a command that finds the servers' HTTP ports.
type httpPorts struct {
	*cli.App
	upstreams []string
}

func (cmd *httpPorts) addFlags(c *cobra.Command) {
	c.Flags().StringSliceVar(&cmd.upstreams, "http-server", nil,
		"HTTP addresses of the servers, if you cannot reach the ones that they advertise")
	cli.SetSyntax(c.Flags(), cli.Address, "http-server")
	cmd.AddClientFlags(c)
}

// resolve checks or discovers the addresses, and returns the keys for connections to them.
func (cmd *httpPorts) resolve(ctx context.Context, c *lookupclient.Client) (*mtls.Keys, error) {
	for _, address := range cmd.upstreams {
		if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" {
			return nil, cli.Usagef("invalid --http-server %q: must be HOST:PORT, the HTTP address of a server", address)
		}
	}
	if len(cmd.upstreams) == 0 {
		if err := cmd.discover(ctx, c); err != nil {
			return nil, err
		}
	}
	_, files := cmd.Endpoints()
	return mtls.Open(files)
}

// discover finds the HTTP addresses, that of the responding server first if it knows a leader.
func (cmd *httpPorts) discover(ctx context.Context, c *lookupclient.Client) error {
	ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
	defer cancel()
	s, err := apiv1.NewClusterClient(c.Conn()).ServerStatus(ctx, &apiv1.ServerStatusRequest{ListServers: true})
	if err != nil {
		return err
	}
	cmd.upstreams = []string{s.HttpAddress}
	for _, other := range s.Servers {
		if other.HttpAddress != "" && !slices.Contains(cmd.upstreams, other.HttpAddress) {
			cmd.upstreams = append(cmd.upstreams, other.HttpAddress)
		}
	}
	if s.Leader == "" {
		slices.Reverse(cmd.upstreams)
	}
	return nil
}
