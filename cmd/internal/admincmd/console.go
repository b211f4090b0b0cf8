package admincmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/consoleproxy"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
)

// consoleCmd implements berth console.
type consoleCmd struct {
	httpPorts
	port uint16
}

// Console returns the command berth console.
func Console(a *cli.App) *cobra.Command {
	cmd := &consoleCmd{httpPorts: httpPorts{App: a}}
	c := cli.NewCommand("console", "Serve the web console on this machine", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		return a.WithClient(func(c *lookupclient.Client) error { return cmd.run(ctx, c) })
	})
	c.Long = `Serve the cluster's web console on 127.0.0.1, and print its address. The command connects to the
servers with your certificate, so the browser needs none. It runs until you interrupt it.

The address contains a secret that is new for each run. On Linux, the command also rejects the
connections of other users. It forwards only reads, whatever your certificate allows.`
	c.Flags().Uint16Var(&cmd.port, "listen-port", 0, "port on 127.0.0.1 (default: a free one)")
	cmd.addFlags(c)
	return c
}

func (cmd *consoleCmd) run(ctx context.Context, c *lookupclient.Client) error {
	keys, err := cmd.resolve(ctx, c)
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", cmd.port))
	if err != nil {
		return &cli.ExitError{Status: cli.ExitOther, Err: err, Hint: "choose another --listen-port, or omit it"}
	}
	proxy := consoleproxy.New(consoleproxy.Config{Servers: cmd.upstreams, Keys: keys, Cluster: cmd.ExpectedCluster()})
	url := "http://" + l.Addr().String() + proxy.Path()
	if err := cmd.Printer.Print(map[string]string{"url": url}, func(r *output.Rows) { r.Line("%s", url) }); err != nil {
		return errors.Join(err, l.Close())
	}
	cmd.Note("open this address in your browser; Ctrl-C stops the console")
	server := &http.Server{Handler: proxy, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.Serve(consoleproxy.OwnUserOnly(l)); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
