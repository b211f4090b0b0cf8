package differential

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"testing"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/httproute"
)

type text = wrapperspb.StringValue

const procedure = "/lots.Lot/Bid"

var errOutbid = connect.NewError(connect.CodeUnavailable, "outbid by 100%")

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// connectCall is one type of call, with its handler and its client.
type connectCall struct {
	name       string
	streamType connect.StreamType
	serve      connect.ServerFunc
	call       func(context.Context, *run, *connect.Client, connect.Spec)
}

var connectCalls = []connectCall{
	{"unary", connect.StreamTypeUnary, serveUnary, callUnary},
	{"failure", connect.StreamTypeUnary, serveFailure, callUnary},
	{"server stream", connect.StreamTypeServer, echoMessages(1, 2), callStream},
	{"bidirectional", connect.StreamTypeBidi, echoMessages(2, 1), callBidi},
}

func (c connectCall) needsHTTP2() bool { return c.streamType == connect.StreamTypeBidi }

func serveUnary(ctx context.Context, _ connect.Spec, s connect.ServerStream) error {
	var m text
	if err := s.Receive(&m); err != nil {
		return err
	}
	info, _ := connect.CallInfoForServerContext(ctx)
	info.ResponseTrailer().Set("X-Sum", "42")
	return s.Send(&m)
}

func serveFailure(_ context.Context, _ connect.Spec, s connect.ServerStream) error {
	if err := s.Receive(new(text)); err != nil {
		return err
	}
	return errOutbid
}

// echoMessages returns a handler that receives some messages, sends copies of each, and then fails.
func echoMessages(messages, copies int) connect.ServerFunc {
	return func(_ context.Context, _ connect.Spec, s connect.ServerStream) error {
		for range messages {
			var m text
			if err := s.Receive(&m); err != nil {
				return err
			}
			for range copies {
				if err := s.Send(&m); err != nil {
					return err
				}
			}
		}
		return errOutbid
	}
}

func callUnary(ctx context.Context, r *run, client *connect.Client, spec connect.Spec) {
	ctx, info := connect.NewClientContext(ctx)
	var reply text
	err := client.CallUnary(ctx, spec, wrapperspb.String("100"), &reply)
	r.record("error", err)
	if err == nil {
		r.record("reply", reply.Value)
		r.recordHeader("response trailer", maps.Collect(info.ResponseTrailer().All()))
	}
}

func callStream(ctx context.Context, r *run, client *connect.Client, spec connect.Spec) {
	s, err := client.CallServerStream(ctx, spec, wrapperspb.String("100"))
	if err == nil {
		defer s.Close()
	}
	for i := 0; err == nil; i++ {
		var reply text
		err = s.Receive(&reply)
		r.record(fmt.Sprint("reply ", i), reply.Value)
	}
	r.record("error", err)
}

func callBidi(ctx context.Context, r *run, client *connect.Client, spec connect.Spec) {
	s, err := client.CallClientStream(ctx, spec)
	r.record("error", err)
	if err != nil {
		return
	}
	defer s.Close()
	for i := range 3 {
		_ = s.Send(wrapperspb.String(fmt.Sprint(i))) // Receive fails too
		var reply text
		err := s.Receive(&reply)
		r.record(fmt.Sprint("reply ", i), fmt.Sprint(reply.Value, err))
	}
}

// runMux mounts the handler of the procedure in a run, which the site has already routed the request to.
type runMux struct{ run *run }

func (m runMux) Handle(pattern string, h http.Handler) {
	if pattern == procedure {
		m.run.handle(h.ServeHTTP)
	}
}

func testConnect(t *testing.T, s *service, paths []path) {
	// A gateway does not know which protocols the owners serve, so it needs a transport for HTTP/2.
	http2Paths := slices.Clone(paths)
	http2Paths[2].address = s.startGateway(&httproute.Router{Client: s.other.router.Client, Transport: http2})
	// berth's TLS carries HTTP/1.1, with or without streams.
	http2Paths = slices.DeleteFunc(http2Paths, func(p path) bool { return p.name == pathWithStreams })
	protocols := map[string]connecthttp.Option{
		"connect": connecthttp.WithSendGzip(), "grpc": connecthttp.WithGRPC(), "grpc-web": connecthttp.WithGRPCWeb(),
	}
	for _, site := range sites() {
		if site.buffered || site.name == "echo" { // its Gzip and Decompress conflict with connect-go's own
			continue
		}
		for protocol, option := range protocols {
			for _, c := range connectCalls {
				x := exchange{site: site, key: "7", rest: protocol + " " + c.name, http2: c.needsHTTP2() || protocol == "grpc"}
				send := func(address string) observation { return c.send(t.Context(), x, option, address) }
				if c.needsHTTP2() {
					compare(t, s.bare, http2Paths, x, send)
				} else {
					compare(t, s.bare, paths, x, send)
				}
			}
		}
	}
}

func (c connectCall) send(ctx context.Context, x exchange, option connecthttp.Option, address string) observation {
	ctx, cancel := context.WithTimeout(ctx, proctest.Timeout)
	defer cancel()
	spec := connect.Spec{Procedure: procedure, StreamType: c.streamType}
	server := connect.NewServer()
	server.Register(connect.Method{Spec: spec, Handler: c.serve})
	r := newRun()
	connecthttp.Mount(runMux{r}, server)
	client := &http.Client{Transport: transportFunc(func(req *http.Request) (*http.Response, error) {
		req = req.Clone(req.Context())
		req.Host = x.site.String()
		req.Header.Set("X-Run", r.id)
		if x.http2 {
			return http2.RoundTrip(req)
		}
		return http1.RoundTrip(req)
	})}
	c.call(ctx, r, connect.NewClient(connecthttp.NewTransport(client, "http://"+address+"/lots/7", option)), spec)
	return r.finish()
}
