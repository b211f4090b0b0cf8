package recovery

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// This file models the CPU time of a server.

const (
	cores      = 2
	acceptCost = 100 * time.Microsecond // to accept a connection, read its hello, and close it
	verifyCost = 600 * time.Microsecond // to verify the client, and set up gRPC
	ioCost     = 15 * time.Microsecond  // of any other read or write
)

// keyType is the type of the servers' keys. The model only charges for it: all real keys are the default.
type keyType struct {
	name     string
	signCost time.Duration // of the key exchange and the signature
}

var (
	defaultKeys = keyType{"P-256", 300 * time.Microsecond}
	rsa2048     = keyType{"RSA-2048", 1300 * time.Microsecond}
)

func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(cores) // the servers derive their limit on handshakes from it
	debug.SetGCPercent(400)   // saves CPU time
	rand.Reader = chargingReader{rand.Reader}
	os.Exit(m.Run())
}

// costs is what the machines of one cluster share.
type costs struct {
	keys       keyType
	scale      atomic.Int64 // how many clients each connection on the gRPC port stands for
	signatures atomic.Int64
}

// machine is a server's host. It implements raftnode.Network.
type machine struct {
	*raftnodetest.Host
	costs *costs

	mu     sync.Mutex
	idleAt [cores]time.Time // when each core has finished its queue
}

// enqueue adds work to the run queue, and returns the time until it is done.
func (m *machine) enqueue(cost time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	core := slices.Index(m.idleAt[:], slices.MinFunc(m.idleAt[:], time.Time.Compare))
	wait := max(0, time.Until(m.idleAt[core])) + cost
	m.idleAt[core] = time.Now().Add(wait)
	return wait
}

func (m *machine) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := m.Host.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return m.charge(c, false), nil
}

func (m *machine) Listen(address string) (net.Listener, error) {
	l, err := m.Host.Listen(address)
	if err != nil {
		return nil, err
	}
	return listener{l, m, strings.HasSuffix(address, grpcPort)}, nil
}

type listener struct {
	net.Listener
	machine    *machine
	forClients bool
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.machine.charge(c, l.forClients), nil
}

// The phases of a client's connection.
const (
	awaitsHello int32 = iota
	awaitsSignature
	awaitsCertificate
	established
)

// chargedConn is a connection whose reads and writes wait in the run queue.
type chargedConn struct {
	net.Conn
	machine  *machine
	isClient bool // it is on the gRPC port
	phase    atomic.Int32
	working  context.Context
	fail     context.CancelFunc
}

func (m *machine) charge(raw net.Conn, isClient bool) *chargedConn {
	c := &chargedConn{Conn: raw, machine: m, isClient: isClient}
	c.working, c.fail = context.WithCancel(context.Background())
	if !isClient {
		c.phase.Store(established)
	}
	return c
}

func (c *chargedConn) compute(cost time.Duration) {
	if c.isClient {
		time.Sleep(c.machine.enqueue(cost * time.Duration(c.machine.costs.scale.Load())))
		return
	}
	// gRPC's client spins from a failed write until its reader notices, which would stop virtual time.
	ctxtime.Sleep(c.working, c.machine.enqueue(cost))
}

func (c *chargedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	switch {
	case n == 0:
	case c.phase.CompareAndSwap(awaitsHello, awaitsSignature):
		signing.Store(goroutineID(), c)
		c.compute(acceptCost)
	case c.phase.CompareAndSwap(awaitsCertificate, established):
		c.compute(verifyCost)
	case c.phase.Load() == established:
		c.compute(ioCost)
	}
	return n, err
}

func (c *chargedConn) Write(p []byte) (int, error) {
	c.compute(ioCost)
	n, err := c.Conn.Write(p)
	if err != nil {
		c.fail()
	}
	return n, err
}

func (c *chargedConn) Close() error {
	c.fail()
	return c.Conn.Close()
}

// signing holds the connections that await a signature, by the goroutine that has read their hello.
var signing sync.Map

// chargingReader charges for the key exchange and the signature. crypto/tls begins them by reading a
// random number, and calls no method of the connection until they are done.
type chargingReader struct{ io.Reader }

func (r chargingReader) Read(p []byte) (int, error) {
	if v, ok := signing.LoadAndDelete(goroutineID()); ok {
		c := v.(*chargedConn)
		c.phase.Store(awaitsCertificate)
		c.machine.costs.signatures.Add(1)
		c.compute(c.machine.costs.keys.signCost)
	}
	return r.Reader.Read(p)
}

func goroutineID() string {
	stack := make([]byte, 32) // "goroutine 17 [running]: ..."
	return string(bytes.Fields(stack[:runtime.Stack(stack, false)])[1])
}
