// Package holdproxy has two TCP proxies that delay data and never change or reorder it, as a network
// may. A [Link] delays everything while it is cut. A [Database] holds one chosen statement, and
// delivers it later even if its sender has died.
//
// The proxies work with any protocol, and keep data only in memory. attribute.go decides which key a
// statement belongs to.
package holdproxy

import (
	"context"
	"net"
	"sync"

	"golang.org/x/net/netutil"
)

const (
	// connectionsMax limits the connections of one proxy. Further clients wait.
	connectionsMax = 256
	// chunkBytesMax limits one read.
	chunkBytesMax = 32 << 10
)

// listen accepts connections on a loopback port until ctx is done, and returns its address. It calls
// forward with each connection and a new one to target, and then closes both.
func listen(ctx context.Context, target string, forward func(client, server net.Conn)) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	l = netutil.LimitListener(l, connectionsMax)
	context.AfterFunc(ctx, func() { _ = l.Close() })
	serve := func(client net.Conn) {
		ctx, closeBoth := context.WithCancel(ctx)
		defer closeBoth()
		context.AfterFunc(ctx, func() { _ = client.Close() })
		server, err := new(net.Dialer).DialContext(ctx, "tcp", target)
		if err != nil {
			return
		}
		context.AfterFunc(ctx, func() { _ = server.Close() })
		forward(client, server)
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go serve(client)
		}
	}()
	return l.Addr().String(), nil
}

// readChunks calls handle with the result of each read, until the connection ends.
func readChunks(c net.Conn, handle func([]byte)) {
	buffer := make([]byte, chunkBytesMax)
	for {
		n, err := c.Read(buffer)
		if err != nil {
			return
		}
		handle(buffer[:n])
	}
}

// Link is a proxy that can be partitioned. The zero value is not cut.
type Link struct {
	mu     sync.Mutex
	healed chan struct{} // nil unless the link is cut
}

// Listen forwards connections to target until ctx is done, and returns the address for clients.
func (l *Link) Listen(ctx context.Context, target string) (string, error) {
	pipe := func(to, from net.Conn) {
		readChunks(from, func(data []byte) {
			l.wait(ctx)
			_, _ = to.Write(data) // the other direction notices a broken connection
		})
		l.wait(ctx) // a partition also hides that a connection has closed
		_ = to.Close()
	}
	return listen(ctx, target, func(client, server net.Conn) {
		go pipe(client, server)
		pipe(server, client)
	})
}

// Cut delays all data until Heal is called.
func (l *Link) Cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.healed == nil {
		l.healed = make(chan struct{})
	}
}

// Heal ends a partition, if there is one.
func (l *Link) Heal() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.healed != nil {
		close(l.healed)
		l.healed = nil
	}
}

func (l *Link) wait(ctx context.Context) {
	l.mu.Lock()
	healed := l.healed
	l.mu.Unlock()
	if healed != nil {
		select {
		case <-healed:
		case <-ctx.Done():
		}
	}
}
