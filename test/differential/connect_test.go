package differential

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/httproute"
)

type (
	text          = wrapperspb.StringValue
	connectClient = connect.Client[text, text]
)

const procedure = "/lots.Lot/Bid"

var errOutbid = errors.New("outbid by 100%")

type transportFunc func(*http.Request) (*http.Response, error)

func (f transportFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// connectCall is one type of call, with its handler and its client.
type connectCall struct {
	name       string
	needsHTTP2 bool
	handler    http.Handler
	call       func(context.Context, *run, *connectClient)
}

var connectCalls = []connectCall{
	{"unary", false, connect.NewUnaryHandler(procedure, serveUnary), callUnary},
	{"failure", false, connect.NewUnaryHandler(procedure, serveFailure), callUnary},
	{"server stream", false, connect.NewServerStreamHandler(procedure, serveStream), callStream},
	{"bidirectional", true, connect.NewBidiStreamHandler(procedure, serveBidi), callBidi},
}

func serveUnary(_ context.Context, req *connect.Request[text]) (*connect.Response[text], error) {
	resp := connect.NewResponse(req.Msg)
	resp.Trailer().Set("X-Sum", "42")
	return resp, nil
}

func serveFailure(context.Context, *connect.Request[text]) (*connect.Response[text], error) {
	return nil, connect.NewError(connect.CodeUnavailable, errOutbid)
}

func callUnary(ctx context.Context, r *run, client *connectClient) {
	resp, err := client.CallUnary(ctx, connect.NewRequest(wrapperspb.String("100")))
	r.record("error", err)
	if err == nil {
		r.record("reply", resp.Msg.Value)
		r.recordHeader("response trailer", resp.Trailer())
	}
}

func serveStream(_ context.Context, req *connect.Request[text], s *connect.ServerStream[text]) error {
	return errors.Join(s.Send(req.Msg), s.Send(req.Msg), errOutbid)
}

func callStream(ctx context.Context, r *run, client *connectClient) {
	s, err := client.CallServerStream(ctx, connect.NewRequest(wrapperspb.String("100")))
	if err == nil {
		defer s.Close()
		for i := 0; s.Receive(); i++ {
			r.record(fmt.Sprint("reply ", i), s.Msg().Value)
		}
		err = s.Err()
	}
	r.record("error", err)
}

func serveBidi(_ context.Context, s *connect.BidiStream[text, text]) error {
	for range 2 {
		if m, err := s.Receive(); err == nil {
			_ = s.Send(m)
		}
	}
	return errOutbid
}

func callBidi(ctx context.Context, r *run, client *connectClient) {
	s := client.CallBidiStream(ctx)
	defer s.CloseResponse()
	defer s.CloseRequest()
	for i := range 3 {
		_ = s.Send(wrapperspb.String(fmt.Sprint(i))) // Receive fails too
		m, err := s.Receive()
		r.record(fmt.Sprint("reply ", i), fmt.Sprint(m.GetValue(), err))
	}
}

func testConnect(t *testing.T, s *service, paths []path) {
	// A gateway does not know which protocols the owners serve, so it needs a transport for HTTP/2.
	http2Paths := slices.Clone(paths)
	http2Paths[2].address = s.startGateway(&httproute.Router{Client: s.other.router.Client, Transport: http2})
	// berth's TLS carries HTTP/1.1, with or without streams.
	http2Paths = slices.DeleteFunc(http2Paths, func(p path) bool { return p.name == pathWithStreams })
	protocols := map[string]connect.ClientOption{"connect": connect.WithSendGzip(), "grpc": connect.WithGRPC(), "grpc-web": connect.WithGRPCWeb()}
	for _, site := range sites() {
		if site.buffered || site.name == "echo" { // its Gzip and Decompress conflict with connect-go's own
			continue
		}
		for protocol, option := range protocols {
			for _, c := range connectCalls {
				x := exchange{site: site, key: "7", rest: protocol + " " + c.name, http2: c.needsHTTP2 || protocol == "grpc"}
				send := func(address string) observation { return c.send(t.Context(), x, option, address) }
				if c.needsHTTP2 {
					compare(t, s.bare, http2Paths, x, send)
				} else {
					compare(t, s.bare, paths, x, send)
				}
			}
		}
	}
}

func (c connectCall) send(ctx context.Context, x exchange, option connect.ClientOption, address string) observation {
	ctx, cancel := context.WithTimeout(ctx, proctest.Timeout)
	defer cancel()
	r := newRun()
	r.handle(c.handler.ServeHTTP)
	client := &http.Client{Transport: transportFunc(func(req *http.Request) (*http.Response, error) {
		req = req.Clone(req.Context())
		req.Host = x.site.String()
		req.Header.Set("X-Run", r.id)
		if x.http2 {
			return http2.RoundTrip(req)
		}
		return http1.RoundTrip(req)
	})}
	c.call(ctx, r, connect.NewClient[text, text](client, "http://"+address+"/lots/7"+procedure, option))
	return r.finish()
}
