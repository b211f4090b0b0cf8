package cli

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// AddClientFlags adds the flags that select a cluster and configure the connection to it.
func (a *App) AddClientFlags(cs ...*cobra.Command) {
	for _, c := range cs {
		c.Flags().StringSliceVar(&a.servers, "server", nil,
			"gRPC addresses of the cluster's servers "+
				"(default: the context's, the berth dev cluster, or "+lookupclient.DefaultServer+")")
		SetSyntax(c.Flags(), Address, "server")
		SetSyntax(c.Flags(), Words, "server")
		c.Flags().StringVar(&a.context, "context", "",
			"take --server, --cluster and the TLS flags from this context, or from none "+
				"(default: the current one; see berth context)")
		c.Flags().StringVar(&a.cluster, "cluster", "", "expected cluster ID; any other cluster rejects the call (default: any)")
		c.Flags().DurationVar(&a.Timeout, "timeout", 10*time.Second, "timeout of each call, including its retries")
		AddTLSFlags(c.Flags(), &a.tls)
	}
}

// SetDefaultTimeout gives one command its own default for --timeout. Call it after
// [App.AddClientFlags].
func (a *App) SetDefaultTimeout(c *cobra.Command, d time.Duration) {
	flag, run := c.Flags().Lookup("timeout"), c.RunE
	flag.DefValue = d.String()
	c.RunE = func(c *cobra.Command, args []string) error {
		if !flag.Changed { // all commands share the variable, so it cannot be set any earlier
			a.Timeout = d
		}
		return run(c, args)
	}
}

// AddTLSFlags adds the flags for the process's certificate, its key and the CAs that it trusts.
func AddTLSFlags(f *pflag.FlagSet, files *lookupclient.TLSFiles) {
	f.StringVar(&files.Cert, "tls-cert", "", "TLS certificate file in PEM format; see berth certs (default: no encryption)")
	f.StringVar(&files.Key, "tls-key", "", "private key file for --tls-cert")
	f.StringVar(&files.CA, "tls-ca", "", "file with the certificates of the trusted CAs")
}

// ConnectTimeout is how long a short-lived command keeps retrying if all of its addresses refuse it.
// If one only times out, --timeout applies.
const ConnectTimeout = time.Second

// WithClient calls f with a client that uses only the configured servers, and then closes it.
func (a *App) WithClient(f func(*lookupclient.Client) error) error {
	return a.withClient(lookupclient.Config{ServersOnly: true, GiveUpAfter: ConnectTimeout, GiveUpOnlyIfRefused: true}, f)
}

// WithLongLivedClient is like [App.WithClient], for commands that keep running. The client
// discovers servers that replace the configured ones, and keeps retrying while none is reachable.
func (a *App) WithLongLivedClient(f func(*lookupclient.Client) error) error {
	return a.withClient(lookupclient.Config{}, f)
}

// WithCachingClient is like [App.WithLongLivedClient], for a client that caches up to size
// placements and writes its warnings to log.
func (a *App) WithCachingClient(size int, log *slog.Logger, f func(*lookupclient.Client) error) error {
	a.logger = log
	return a.withClient(lookupclient.Config{Cache: size}, f)
}

// ServerStatus returns the status of the server at one address, whichever cluster it belongs to.
func (a *App) ServerStatus(ctx context.Context, address string, req *apiv1.ServerStatusRequest) (*apiv1.ServerStatusResponse, error) {
	c, err := a.openServer(address, "")
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	return apiv1.NewClusterClient(c.Conn()).ServerStatus(ctx, req)
}

// ClusterStatusAt is like [ClusterStatus], but calls only the server at one address.
func (a *App) ClusterStatusAt(ctx context.Context, address string) (*apiv1.StatusResponse, error) {
	c, err := a.openServer(address, a.cluster)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	return ClusterStatus(ctx, c, a.Timeout)
}

// EventsAt lists the events of the server at one address, which must belong to a cluster.
func (a *App) EventsAt(ctx context.Context, address, cluster string, req *apiv1.ListEventsRequest) (*apiv1.ListEventsResponse, error) {
	c, err := a.openServer(address, cluster)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }()
	return apiv1.NewClusterClient(c.Conn()).ListEvents(ctx, req)
}

// openServer returns a client that makes one attempt at one address. cluster may be empty.
func (a *App) openServer(address, cluster string) (*lookupclient.Client, error) {
	_, files := a.Endpoints()
	return lookupclient.Open(lookupclient.Config{
		Servers: []string{address}, ServersOnly: true, Attempts: 1, Cluster: cluster, TLS: files, CRLFile: a.CRLFile, Dial: a.Dial,
	})
}

// withClient completes config from the flags, calls f with such a client, and closes it.
func (a *App) withClient(config lookupclient.Config, f func(*lookupclient.Client) error) error {
	if a.Timeout <= 0 || a.Timeout > time.Minute {
		return Usagef("invalid --timeout %v: must be greater than 0 and at most 1m", a.Timeout)
	}
	config.Servers, config.TLS = a.Endpoints()
	config.CRLFile = a.CRLFile
	config.Cluster, config.Timeout = a.cluster, a.Timeout
	config.TracerProvider, config.Logger, config.Dial = a.Tracer, a.logger, a.Dial
	c, err := lookupclient.Open(config)
	if err != nil {
		return clientConfigError(config, err)
	}
	return errors.Join(f(c), c.Close())
}

// Endpoints returns the server addresses and the TLS files from the flags or the context. If those name
// no server, it returns the addresses of a running local cluster, or no addresses, which
// selects [lookupclient.DefaultServer].
func (a *App) Endpoints() ([]string, lookupclient.TLSFiles) {
	if len(a.servers) == 0 {
		if local := localcluster.Running(); local != nil {
			return local.Addresses(), lookupclient.TLSFiles{} // a local cluster does not use TLS
		}
	}
	return a.servers, a.tls
}

// CheckReachable waits up to --timeout for any server to respond. Without this check, a command
// that retries indefinitely would hang on a wrong address.
func (a *App) CheckReachable(ctx context.Context) error {
	return a.WithLongLivedClient(func(c *lookupclient.Client) error {
		ctx, cancel := context.WithTimeout(ctx, a.Timeout)
		defer cancel()
		_, err := apiv1.NewClusterClient(c.Conn()).ServerStatus(ctx, &apiv1.ServerStatusRequest{})
		if errors.Is(err, lookupclient.ErrUnavailable) {
			return err
		}
		return nil // the command's own calls will report any other error
	})
}

// EnableClientLog makes clients opened afterwards log to standard error. Commands that keep
// retrying use it, because they would otherwise not show why they make no progress.
func (a *App) EnableClientLog() { a.logger = slog.New(slog.NewTextHandler(a.Err, nil)) }

// ClusterStatus returns the cluster's status as its leader sees it.
func ClusterStatus(ctx context.Context, c *lookupclient.Client, timeout time.Duration) (*apiv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return apiv1.NewClusterClient(c.Conn()).Status(ctx, &apiv1.StatusRequest{})
}
