package churn

import (
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/prommetrics"
	"github.com/berth/berth/placement"
)

// The kinds that every pod hosts.
const (
	routed = "routed" // has state, alarms and HTTP requests
	plain  = "plain"
	lazy   = "lazy" // settles on placement
)

// pod is one process of a service, with a member and a router.
type pod struct {
	name      string
	client    *lookupclient.Client
	member    *lookupclient.Member
	router    *httproute.Router
	server    *http.Server
	transport *http.Transport
	metrics   *prommetrics.Metrics
}

func (w *world) startPod(name string) *pod {
	p := &pod{name: name, transport: w.transport(name), metrics: prommetrics.New()}
	var err error
	p.client, err = lookupclient.Open(lookupclient.Config{
		Servers: []string{"s1:7420", "s2:7420"}, Dial: w.host(name).Dial,
		Cache: cacheSize, MeterProvider: p.metrics, Logger: slog.New(slog.DiscardHandler),
	})
	w.must(err)
	state := &lookupclient.State[int]{
		Claim: func(_ context.Context, id placement.Identity, _ placement.Epoch) (int, error) {
			if strings.HasPrefix(id.Key, "unloadable") {
				return 0, errors.New("cannot load")
			}
			return 0, nil
		},
		Write: func(context.Context, placement.Identity, placement.Epoch, int) error { return nil },
	}
	idle := lookupclient.Kind{IdleTimeout: 3 * time.Second, MaxResident: 15}
	stateful := state.Kind(lookupclient.Kind{
		IdleTimeout: 3 * time.Second, HandlerTimeout: 5 * time.Second, AlarmTimeout: time.Second, NoAlarmOnLoad: true,
		Alarm: func(context.Context, *lookupclient.Activation) (time.Time, error) {
			w.did("ring an alarm", nil)
			return time.Time{}, nil
		},
	})
	p.member, err = p.client.Join(w.ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(name), Address: name + ":80", Now: now,
		Labels: map[string]string{"version": name}, Load: func() float64 { return 1 },
		Kinds: map[string]lookupclient.Kind{routed: stateful, plain: idle, lazy: idle},
	})
	w.must(err)
	p.router = &httproute.Router{Client: p.client, Member: p.member, Transport: p.transport}
	p.server = &http.Server{Handler: w.handler(p.router, state), ErrorLog: log.New(io.Discard, "", 0)}
	l, err := w.host(name).Listen(name + ":80")
	w.must(err)
	go func() { _ = p.server.Serve(l) }()
	return p
}

// handler serves /KEY/VERB, where the verb selects what the activation does.
func (w *world) handler(router *httproute.Router, state *lookupclient.State[int]) http.Handler {
	identify := httproute.PathValue(routed, "key")
	increment := func(n *int) error { *n++; return nil }
	mux := http.NewServeMux()
	mux.Handle("/{key}/feed", router.SubscriberHandler(identify, func(rw http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
		rw.Header().Set("Content-Type", "text/event-stream")
		w.did("subscribe", http.NewResponseController(rw).Flush())
		<-r.Context().Done()
	}))
	mux.Handle("/{key}/{verb}", router.Handler(identify, func(_ http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
		ctx, verb := r.Context(), r.PathValue("verb")
		var err error
		switch verb {
		case "alarm":
			err = a.WakeBy(ctx, time.Now().Add(5*time.Second))
		case "cancel":
			err = errors.Join(a.WakeBy(ctx, time.Now().Add(time.Minute)), a.EndAlarm(ctx))
		case "crash":
			a.Fail(errors.New("crash"))
		case "slow":
			time.Sleep(2 * time.Second)
		case "stuck":
			time.Sleep(20 * time.Second)
		case "batch":
			_, err = state.Batch(ctx, a, increment)
		case "update":
			_, err = state.Update(ctx, a, increment)
		case "call":
			err = callActivation(ctx, router, "callee-"+a.Identity.Key)
		}
		w.did("handle "+verb, err)
	}))
	return mux
}

func callActivation(ctx context.Context, router *httproute.Router, key string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "/"+key+"/slow", nil)
	if err != nil {
		return err
	}
	resp, err := router.Do(placement.Identity{Kind: routed, Key: key}, req)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// transport returns an HTTP transport that dials from a host.
func (w *world) transport(host string) *http.Transport {
	t := httproute.NewTransport(nil)
	t.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return w.host(host).Dial(ctx, address)
	}
	return t
}

// endings are the ways in which a pod ends.
var endings = []string{"crash", "drain", "cordon", "block", "leave"}

func (w *world) endPod(ctx context.Context, p *pod, ending string) {
	defer p.close()
	members := apiv1.NewMembersClient(p.client.Conn())
	var err error
	switch ending {
	case "crash":
		w.cluster.Network.Kill(p.name)
		return
	case "drain":
		_, err = members.DrainMember(ctx, &apiv1.DrainMemberRequest{Name: p.name, Rate: 50})
		time.Sleep(time.Second)
	case "cordon":
		_, err = members.CordonMember(ctx, &apiv1.CordonMemberRequest{Name: p.name})
	case "block":
		req := &apiv1.BlockRequest{Member: p.name, Reason: "test", Lasts: durationpb.New(5 * time.Second)}
		_, err = apiv1.NewBlocksClient(p.client.Conn()).Block(ctx, req)
	}
	w.did(ending+" a member", err)
	_ = p.member.Leave(ctx) // a blocked member has already left
}

func (p *pod) close() {
	p.member.Close()
	_ = p.server.Close()
	_ = p.client.Close()
	p.transport.CloseIdleConnections()
}
