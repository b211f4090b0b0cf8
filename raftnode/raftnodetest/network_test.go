package raftnodetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

// Reset leaves no connection open, not even one that was being dialed concurrently.
func TestNetwork_ResetClosesAll(t *testing.T) {
	for i := range 300 {
		synctest.Test(t, func(t *testing.T) {
			n := NewNetwork()
			l, err := n.Host("b").Listen("b:1")
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				for {
					c, err := l.Accept()
					if err != nil {
						return
					}
					go func() { _, _ = io.Copy(io.Discard, c) }()
				}
			}()
			open := make(chan net.Conn, 1000)
			for range 4 {
				go func() {
					for range 200 {
						c, err := n.Host("a").Dial(context.Background(), "b:1")
						if err != nil {
							return
						}
						open <- c
					}
				}()
			}
			for range i {
				runtime.Gosched()
			}
			n.Reset("b")
			synctest.Wait()
			for len(open) > 0 {
				c := <-open
				if _, err := c.Write([]byte("x")); err == nil {
					t.Fatal("a connection survived Reset")
				}
			}
		})
	}
}

// As in TCP, a reader gets all data and then EOF after its peer closes, whether it starts reading
// before or after the close.
func TestNetwork_EOFAfterPeerCloses(t *testing.T) {
	for name, breaks := range map[string]bool{"closes": false, "breaks": true} {
		for range 50 {
			synctest.Test(t, func(t *testing.T) {
				n := NewNetwork()
				l, err := n.Host("b").Listen("b:1")
				if err != nil {
					t.Fatal(err)
				}
				go func() {
					c, err := l.Accept()
					if err != nil {
						t.Error(err)
						return
					}
					time.Sleep(time.Second)
					if breaks {
						n.Break("b")
					}
					_ = c.Close()
				}()
				c, err := n.Host("a").Dial(context.Background(), "b:1")
				if err != nil {
					t.Fatal(err)
				}
				for _, when := range []time.Duration{0, 2 * time.Second} {
					time.Sleep(when)
					if _, err := c.Read(make([]byte, 1)); err != io.EOF {
						t.Fatalf("the peer %s: Read after %v = %v, want EOF", name, when, err)
					}
				}
				_ = c.Close()
				if _, err := c.Read(make([]byte, 1)); err != io.ErrClosedPipe {
					t.Fatalf("Read after Close = %v, want ErrClosedPipe", err)
				}
			})
		}
	}
}

// connected returns both ends of a new connection.
func connected(n *Network) (near, far net.Conn, err error) {
	l, err := n.Host("b").Listen("b:1")
	if err != nil {
		return nil, nil, err
	}
	accepted := make(chan net.Conn, 1)
	go func() {
		c, _ := l.Accept() // nil if the dial failed
		accepted <- c
	}()
	near, err = n.Host("a").Dial(context.Background(), "b:1")
	return near, <-accepted, errors.Join(err, l.Close())
}

func TestConn_NetConnContract(t *testing.T) {
	nettest.TestConn(t, func() (near, far net.Conn, stop func(), err error) {
		near, far, err = connected(NewNetwork())
		return near, far, func() { _, _ = near.Close(), far.Close() }, err
	})
}

// One chunk is in flight at a time, and the close arrives after the last one.
func TestConn_SlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := NewNetwork()
		near, far, err := connected(n)
		if err != nil {
			t.Fatal(err)
		}
		n.Delay("a", "b", time.Second)
		begin, sent := time.Now(), bytes.Repeat([]byte("abc"), chunkBytes)
		go func() {
			if _, err := near.Write(sent); err != nil || time.Since(begin) != 2*time.Second {
				t.Errorf("Write of three chunks returned after %v, %v; want 2s", time.Since(begin), err)
			}
			_ = near.Close()
		}()
		if got, err := io.ReadAll(far); err != nil || !bytes.Equal(got, sent) || time.Since(begin) != 4*time.Second {
			t.Errorf("read %d of %d bytes after %v, %v; want all after 4s", len(got), len(sent), time.Since(begin), err)
		}
	})
}
