package holdproxy

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// chunksMax limits the reads that queue behind a held statement: 2 MiB. Then the sender blocks.
	chunksMax = 64
	// handshakeChunksMax is the last read in which TLS may start. A protocol may negotiate it first.
	handshakeChunksMax = 3
	// lingerTime is how long a connection outlives its client to get the response to a held statement.
	lingerTime = 5 * time.Second
)

// tlsHandshake starts a handshake record in every version of TLS.
var tlsHandshake = []byte{0x16, 0x03}

// Database is a proxy with one address for each sender. The zero value is ready to use.
type Database struct {
	used, encrypted, mongoDB atomic.Bool

	mu         sync.Mutex
	watches    []*Watch
	followed   *Watch
	background [][]byte // statements that no request has caused
	learned    bool     // background is complete
}

// Used reports whether any sender has sent data.
func (d *Database) Used() bool { return d.used.Load() }

// Encrypted reports whether any sender seems to use TLS.
func (d *Database) Encrypted() bool { return d.encrypted.Load() }

// MongoDB reports whether any sender speaks the protocol of MongoDB.
func (d *Database) MongoDB() bool { return d.mongoDB.Load() }

// Watch starts to collect the statements of a key, which one of the words names.
func (d *Database) Watch(words ...string) *Watch {
	w := &Watch{words: words, database: d, latest: map[*connection]*statement{}}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.watches = append(d.watches, w)
	return w
}

// Listen forwards a sender's connections to target until ctx is done, and returns its address.
func (d *Database) Listen(ctx context.Context, sender, target string) (string, error) {
	return listen(ctx, target, func(client, server net.Conn) {
		c := &connection{client: client, server: server, serverClosed: make(chan struct{})}
		queue := make(chan *statement, chunksMax)
		go func() {
			defer close(queue)
			readChunks(client, func(data []byte) {
				select {
				case queue <- d.inspect(sender, c, data):
				case <-c.serverClosed:
				}
			})
			c.clientClosed.Store(true)
		}()
		go c.forwardResponses()
		c.forwardStatements(ctx, queue)
	})
}

// inspect shows a chunk to the watches, whose traps may catch it.
func (d *Database) inspect(sender string, c *connection, data []byte) *statement {
	d.used.Store(true)
	// Later on, these bytes may be the length of a message.
	if c.chunks++; c.chunks <= handshakeChunksMax && bytes.HasPrefix(data, tlsHandshake) {
		c.encrypted = true
		d.encrypted.Store(true)
	}
	if c.chunks == 1 && isMongoDB(data) {
		d.mongoDB.Store(true)
	}
	s := &statement{data: bytes.Clone(data), conn: c, received: time.Now(), answered: make(chan struct{})}
	s.sender = sender
	d.mu.Lock()
	defer d.mu.Unlock()
	d.attribute(s)
	return s
}

// statement is the result of one read from a client. Drivers send a statement with one write.
type statement struct {
	sighting
	data     []byte
	conn     *connection
	received time.Time
	traps    []*Trap       // several if a driver batches the writes of several keys
	answered chan struct{} // closed when the database has sent anything after it
}

// connection joins a client with the database.
type connection struct {
	client, server net.Conn
	clientClosed   atomic.Bool
	serverClosed   chan struct{}
	muted          atomic.Bool // the client gets no more responses
	inTransaction  atomic.Bool // by PostgreSQL's last response
	responding     sync.Mutex  // locked while a trap holds the responses

	// Only the goroutine that reads from the client uses these.
	chunks    int
	encrypted bool
	watches   []*Watch // of the last statement
	prepared  []byte   // nil unless the last message has prepared a statement

	mu         sync.Mutex
	unanswered []chan struct{}
}

func (c *connection) forwardStatements(ctx context.Context, queue <-chan *statement) {
	var held *statement
	for s := range queue {
		for _, t := range s.traps {
			held = s
			if !t.awaitRelease(ctx) {
				return
			}
		}
		c.mu.Lock()
		c.unanswered = append(c.unanswered, s.answered)
		c.mu.Unlock()
		if _, err := c.server.Write(s.data); err != nil {
			return
		}
	}
	if held != nil { // a database may skip the statement of a closed connection
		select {
		case <-held.answered:
		case <-c.serverClosed:
		case <-time.After(lingerTime):
		}
	}
}

func (c *connection) forwardResponses() {
	readChunks(c.server, func(data []byte) {
		c.inTransaction.Store(endsInTransaction(data))
		c.mu.Lock()
		for _, answered := range c.unanswered {
			close(answered)
		}
		c.unanswered = nil
		c.mu.Unlock()
		c.responding.Lock()
		defer c.responding.Unlock()
		if !c.muted.Load() {
			_, _ = c.client.Write(data) // the client may have died
		}
	})
	close(c.serverClosed)
	_ = c.client.Close()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
