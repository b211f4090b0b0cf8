package workload

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/grpcroute"
	"github.com/berth/berth/lookupclient/httproute"
)

// This file is the owner's side of the chats. Its handlers are the usual read loops, and never
// check their activation: the routers must end their streams.

// chatService has one bidirectional stream of strings.
var chatService = grpc.ServiceDesc{
	ServiceName: "jepsen.Chat",
	Streams:     []grpc.StreamDesc{{StreamName: "Echo", Handler: echoGRPC, ServerStreams: true, ClientStreams: true}},
}

const chatMethod = "/jepsen.Chat/Echo"

// messageConn is either end of a stream.
type messageConn interface {
	send(string) error
	receive() (string, error)
}

type grpcConn struct {
	stream interface {
		SendMsg(any) error
		RecvMsg(any) error
	}
}

func (c grpcConn) send(message string) error { return c.stream.SendMsg(wrapperspb.String(message)) }

func (c grpcConn) receive() (string, error) {
	var message wrapperspb.StringValue
	err := c.stream.RecvMsg(&message)
	return message.Value, err
}

type webSocketConn struct{ conn *websocket.Conn }

func (c webSocketConn) send(message string) error { return websocket.Message.Send(c.conn, message) }

func (c webSocketConn) receive() (message string, err error) {
	err = websocket.Message.Receive(c.conn, &message)
	return message, err
}

// echo replies to each message with that message, the epoch and the member, until c fails.
func echo(c messageConn, a *lookupclient.Activation) (err error) {
	for message := ""; err == nil; {
		if message, err = c.receive(); err == nil {
			err = c.send(fmt.Sprintf("%s %d %s", message, uint64(a.Epoch), a.Value))
		}
	}
	return err
}

func echoGRPC(_ any, stream grpc.ServerStream) error {
	a, err := grpcroute.Activation(stream.Context())
	if err != nil {
		return err
	}
	return echo(grpcConn{stream}, a)
}

func echoWebSocket(w http.ResponseWriter, r *http.Request, a *lookupclient.Activation) {
	websocket.Handler(func(c *websocket.Conn) { _ = echo(webSocketConn{c}, a) }).ServeHTTP(w, r)
}

// serveChats serves gRPC streams and WebSockets on l, until stop is called. The caller closes l.
func serveChats(l net.Listener, client *lookupclient.Client, m *lookupclient.Member) (stop func()) {
	grpcServer := grpc.NewServer(grpc.StreamInterceptor(grpcroute.StreamInterceptor(m)))
	grpcServer.RegisterService(&chatService, nil)
	router, mux := &httproute.Router{Client: client, Member: m}, http.NewServeMux()
	mux.Handle("/{key}", router.Handler(httproute.PathValue(history.ChatKind, "key"), echoWebSocket))
	httpServer := &http.Server{Handler: mux}

	http1, http2 := splitByProtocol(l)
	var servers sync.WaitGroup
	servers.Go(func() { _ = grpcServer.Serve(http2) }) // both return only when they are stopped
	servers.Go(func() { _ = httpServer.Serve(http1) })
	return func() {
		grpcServer.Stop()
		_ = httpServer.Close()
		servers.Wait()
	}
}

// splitByProtocol divides the connections of l by their first bytes, because a member has only one
// address.
func splitByProtocol(l net.Listener) (http1, http2 *subListener) {
	http1, http2 = newSubListener(l), newSubListener(l)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				r, to := bufio.NewReader(c), http1
				if first, _ := r.Peek(3); string(first) == "PRI" {
					to = http2
				}
				select {
				case to.conns <- bufferedConn{c, r}:
				case <-to.closed:
					_ = c.Close()
				}
			}()
		}
	}()
	return http1, http2
}

// subListener accepts a part of another listener's connections.
type subListener struct {
	net.Listener
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newSubListener(l net.Listener) *subListener {
	return &subListener{Listener: l, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (l *subListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *subListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// bufferedConn is a connection whose first bytes are already in a buffer.
type bufferedConn struct {
	net.Conn
	r *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

// chatStopTimeout is short, so that a chat gets a successor even if its streams do not end.
const chatStopTimeout = time.Second

// chatKind returns the kind of the chats. An activation's Value is the member's name.
func (o *owner) chatKind() lookupclient.Kind {
	return lookupclient.Kind{Run: o.own, StopTimeout: chatStopTimeout, Activate: func(_ context.Context, a *lookupclient.Activation) error {
		a.Value = o.name
		return nil
	}}
}
