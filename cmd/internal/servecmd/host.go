package servecmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/advertise"
	"github.com/berth/berth/internal/private"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// Host returns the command berth host.
func Host(a *cli.App) *cobra.Command {
	h := &hostCmd{App: a}
	var c *cobra.Command
	c = cli.NewCommand("host", "Run a demo member that hosts activations", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		if err := cli.RejectZero(c.Flags(), "weight"); err != nil {
			return err
		}
		return h.run(ctx)
	})
	c.Long = `Run a member that hosts empty activations of the given kinds, for trying out and testing berth. It
behaves like any member that uses lookupclient.Join: it confirms the placements that it is chosen
for and stops activations on request. If it cannot renew its lease, it stops all activations by its
own clock, before another member can be chosen.

It serves HTTP at the address that lookups return. GET /activations/KIND/KEY reports whether it may
currently act for the identity, and with which epoch. On SIGTERM it leaves gracefully.`
	c.Example = `  berth host --name host-9 --kinds cart,room
  curl localhost:PORT/activations/cart/42`
	f := c.Flags()
	f.StringVar(&h.name, "name", "", "member name, stable across restarts (required)")
	f.StringSliceVar(&h.kinds, "kinds", nil, "kinds of identities to host (required)")
	cli.SetSyntax(f, cli.Words, "kinds")
	f.StringVar(&h.addr, "addr", "127.0.0.1:0", "HTTP listen address")
	cli.SetSyntax(f, cli.Address, "addr")
	f.StringVar(&h.advertise, "advertise", "", "host to advertise to other processes (default: the listen host)")
	cli.SetSyntax(f, cli.Host, "advertise")
	f.StringToStringVar(&h.labels, "label", nil, "labels, KEY=VALUE")
	f.Uint32Var(&h.weight, "weight", placement.WeightDefault, "share of placements, relative to other members")
	f.Uint32Var(&h.capacity, "capacity", 0, "maximum number of placements (0: no limit)")
	f.DurationVar(&h.leaveTimeout, "leave-timeout", 10*time.Second, "timeout for leaving gracefully")
	f.Uint32Var(&h.leaveRate, "leave-rate", 0, "maximum activations stopped per second while leaving (0: no limit)")
	f.StringVar(&h.runDir, "run-dir", "", "directory in which berth member reap sees that this process has crashed (default: none)")
	addOTLPFlag(f, &h.otlp)
	addUntilEOFFlag(f, &h.eof)
	a.AddClientFlags(c)
	return c
}

// hostCmd implements berth host.
type hostCmd struct {
	*cli.App
	name         string
	kinds        []string
	addr         string
	advertise    string
	labels       map[string]string
	weight       uint32
	capacity     uint32
	leaveTimeout time.Duration
	leaveRate    uint32
	runDir       string
	otlp         string
	eof          int

	member atomic.Pointer[lookupclient.Member] // nil until the member has joined
}

func (h *hostCmd) run(ctx context.Context) error {
	ctx, cancel := cancelOnEOF(ctx, h.eof)
	defer cancel()
	if h.name == "" || len(h.kinds) == 0 {
		return cli.Usagef("--name and --kinds are required, for example: berth host --name host-1 --kinds cart")
	}
	if err := advertise.Validate(h.advertise); err != nil {
		return cli.Usagef("invalid --advertise %q: %v", h.advertise, err)
	}
	t, err := startTelemetry(h.otlp, "berth-host", h.name, func(text string) { h.Logf("%s", text) })
	if err != nil {
		return err
	}
	defer t.Close()
	t.Measure(h.metrics())
	h.Tracer = t.TracerProvider()
	h.EnableClientLog()
	l, err := net.Listen("tcp", h.addr)
	if err != nil {
		return fmt.Errorf("--addr: %w", err)
	}
	server := &http.Server{Handler: h.handler(), ReadHeaderTimeout: 5 * time.Second}
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	defer func() { _ = server.Close() }()
	return h.WithLongLivedClient(func(c *lookupclient.Client) error {
		return h.serveMember(ctx, c, advertise.Address(h.advertise, l.Addr()), served)
	})
}

// metrics returns the member's metrics.
func (h *hostCmd) metrics() prometheus.Gatherer {
	r := prometheus.NewRegistry()
	r.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "berth_member_activations", Help: "Activations that the member currently holds.",
	}, func() float64 {
		if m := h.member.Load(); m != nil {
			return float64(m.State().Held)
		}
		return 0
	}))
	return r
}

// serveMember joins the cluster, waits until ctx is done or the member fails, and then leaves.
func (h *hostCmd) serveMember(ctx context.Context, c *lookupclient.Client, address string, served <-chan error) error {
	kinds := map[string]lookupclient.Kind{}
	for _, k := range h.kinds {
		kinds[k] = lookupclient.Kind{}
	}
	m, err := c.Join(ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(h.name), Address: address, Kinds: kinds, Labels: h.labels, Weight: h.weight, Capacity: h.capacity,
		LeaveRate: h.leaveRate, RunDir: h.runDir,
	})
	if err != nil {
		return cli.MemberFlagError(err)
	}
	h.member.Store(m)
	state, address := m.State(), m.Address()
	self := &apiv1.Member{
		Name: h.name, Address: address, Kinds: h.kinds, Labels: h.labels, Weight: h.weight, Capacity: h.capacity,
		Incarnation: uint64(state.Incarnation), State: apiv1.Member_LIVE,
	}
	err = h.Printer.Print(self, func(r *output.Rows) {
		r.Line("%s joined (incarnation %d), hosts %s at %s", h.name, state.Incarnation, strings.Join(h.kinds, ", "), address)
	})
	if err == nil {
		select {
		case <-ctx.Done():
		case err = <-served:
		case <-m.Done():
			if err = m.Err(); err != nil {
				return err
			}
			err = errors.New("the member has stopped")
		}
	}
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.leaveTimeout)
	defer cancel()
	left := m.Leave(end)
	if errors.Is(left, lookupclient.ErrLeaseLost) { // everything has stopped, so the exit status stays 0
		h.Note(left.Error())
		left = nil
	}
	return errors.Join(err, cli.DuringShutdown(left))
}

// activationStatus is the HTTP response for one activation.
type activationStatus struct {
	Identity  string `json:"identity"`
	Epoch     uint64 `json:"epoch,string"`
	Member    string `json:"member"`
	LeaseLeft string `json:"leaseLeft"`
}

// handler serves the activations. As a real member should, it checks ownership last, just before it
// acts. Unlike http.ServeMux it does not clean paths, because a key may contain dots or consecutive
// slashes.
func (h *hostCmd) handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, ok := strings.CutPrefix(r.URL.Path, "/activations/")
		kind, key, both := strings.Cut(path, "/")
		switch {
		case !ok || !both:
			http.Error(w, "not found; use /activations/KIND/KEY", http.StatusNotFound)
			return
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "method not allowed; use GET", http.StatusMethodNotAllowed)
			return
		}
		id := placement.Identity{Kind: kind, Key: key}
		m := h.member.Load()
		if m == nil {
			http.Error(w, "the member has not joined yet", http.StatusServiceUnavailable)
			return
		}
		// Member.Do would start the activation, which a request for its status must not do.
		a, err := private.Of(m).Active(r.Context(), id, 0)
		if err != nil {
			http.Error(w, err.Error(), http.StatusNotFound)
			return
		}
		b, err := output.Marshal(activationStatus{
			Identity:  id.String(),
			Epoch:     uint64(a.Epoch),
			Member:    h.name,
			LeaseLeft: a.LeaseLeft().Round(time.Millisecond).String(),
		}, false)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		if _, err := w.Write(append(b, '\n')); err != nil {
			slog.Debug("cannot write response", "error", err)
		}
	})
}
