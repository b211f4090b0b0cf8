package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"

	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/grpcroute"
	"github.com/berth/berth/placement"
)

const (
	// messageInterval is the time between two messages on a stream, and between two streams.
	messageInterval = 25 * time.Millisecond
	// chatMoveIntervalMax is the longest time between two moves of a chat.
	chatMoveIntervalMax = 2 * time.Second
)

// chatClients keeps streams open to one chat for each member, moves the chats, and records the
// replies.
type chatClients struct {
	config *ClientsConfig
	client *lookupclient.Client
	router *grpcroute.Router
}

// runChats runs the clients of the chats until ctx is done.
func (w *Clients) runChats(ctx context.Context, client *lookupclient.Client, firstSeed int) {
	c := &chatClients{config: &w.config, client: client}
	c.router = grpcroute.NewRouter(client, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(c.dial))
	defer c.router.Close()
	var all sync.WaitGroup
	for i := range w.config.Members {
		id, neighbor := chat(i), chat((i+1)%len(w.config.Members))
		all.Go(func() { c.moveLoop(ctx, w.random(firstSeed+i), id) })
		all.Go(func() { c.streamLoop(ctx, id, "grpc", c.openGRPC) })
		// The neighbor's owner usually forwards the connection.
		for _, via := range []placement.Identity{id, neighbor} {
			all.Go(func() {
				c.streamLoop(ctx, id, "websocket", func(ctx context.Context, id placement.Identity) (messageConn, error) {
					return c.openWebSocket(ctx, id, via)
				})
			})
		}
	}
	all.Wait()
}

func chat(i int) placement.Identity {
	return placement.Identity{Kind: history.ChatKind, Key: strconv.Itoa(i + 1)}
}

func (c *chatClients) dial(ctx context.Context, address string) (net.Conn, error) {
	if c.config.Dial == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	return c.config.Dial(ctx, "tcp", address)
}

// moveLoop moves a chat to random members. It also places the chat, so that a paused owner gets a
// successor while the streams still wait for it.
func (c *chatClients) moveLoop(ctx context.Context, r *rand.Rand, id placement.Identity) {
	for ctx.Err() == nil {
		call, cancel := context.WithTimeout(ctx, changeTimeout)
		to := placement.MemberID(c.config.Members[r.IntN(len(c.config.Members))])
		_, _ = c.client.Move(call, lookupclient.MoveRequest{Identity: id, To: to})
		for range 1 + r.IntN(int(chatMoveIntervalMax/onDemandIntervalMax)) {
			_, _, _ = c.client.Place(call, id)
			ctxtime.Sleep(call, onDemandIntervalMax)
		}
		cancel()
	}
}

// streamLoop keeps one stream open until ctx is done. open returns a stream that ends with its ctx.
func (c *chatClients) streamLoop(
	ctx context.Context, id placement.Identity, transport string,
	open func(context.Context, placement.Identity) (messageConn, error),
) {
	for ; ctx.Err() == nil; ctxtime.Sleep(ctx, messageInterval) {
		stream, cancel := context.WithCancel(ctx)
		var sender sync.WaitGroup
		if conn, err := open(stream, id); err == nil {
			sender.Go(func() { c.sendLoop(stream, conn) })
			c.recordReplies(conn, history.Reply{Identity: id.String(), Transport: transport})
		}
		cancel()
		sender.Wait()
	}
}

// sendLoop sends the current time. It does not wait for replies, so an owner that resumes after a
// pause finds messages that are newer than its successor.
func (c *chatClients) sendLoop(ctx context.Context, conn messageConn) {
	for ctx.Err() == nil && conn.send(strconv.FormatInt(c.config.Recorder.Now(), 10)) == nil {
		ctxtime.Sleep(ctx, messageInterval)
	}
}

// recordReplies records replies until the stream ends.
func (c *chatClients) recordReplies(conn messageConn, template history.Reply) {
	for {
		message, err := conn.receive()
		if err != nil {
			return
		}
		reply := template
		if _, err := fmt.Sscan(message, &reply.Sent, &reply.Epoch, &reply.Member); err != nil {
			return // the connection was cut within a message
		}
		c.config.Recorder.Record(history.Event{Reply: &reply})
	}
}

func (c *chatClients) openGRPC(ctx context.Context, id placement.Identity) (messageConn, error) {
	stream, err := c.router.Conn(id).NewStream(ctx, &chatService.Streams[0], chatMethod)
	return grpcConn{stream}, err
}

// openWebSocket connects to id through the owner of via, without a router, as a browser would.
func (c *chatClients) openWebSocket(ctx context.Context, id, via placement.Identity) (messageConn, error) {
	p, err := c.client.Resolve(ctx, via)
	if err != nil {
		return nil, err
	}
	config, err := websocket.NewConfig("ws://"+p.Address+"/"+id.Key, "http://"+p.Address)
	if err != nil {
		return nil, err
	}
	conn, err := c.dial(ctx, p.Address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	ws, err := websocket.NewClient(config, conn)
	return webSocketConn{ws}, err
}
