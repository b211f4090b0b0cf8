package streams

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"
)

// initialWindow is the window of a new stream.
const initialWindow = 256 << 10

// nettest checks deadlines, Close and concurrent calls against the contract of net.Conn.
func TestStream_IsAConn(t *testing.T) {
	nettest.TestConn(t, func() (_, _ net.Conn, stop func(), _ error) {
		n := newNetwork(t)
		client, server := n.pair()
		return client, server, func() { _, _ = client.Close(), server.Close(); n.close() }, nil
	})
}

func wantRest(t *testing.T, conn net.Conn, want int) {
	t.Helper()
	if got, err := io.ReadAll(conn); len(got) != want || err != nil {
		t.Errorf("got %d bytes and %v, want %d and the end", len(got), err, want)
	}
}

func TestStream_HalfClose(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		n.delay = 10 * time.Millisecond
		client, server := n.pair()
		_, _ = server.Write(make([]byte, 10))
		_ = server.CloseWrite()
		wantRest(t, client, 10)
		time.Sleep(time.Hour)
		_, _ = client.Write(make([]byte, 20))
		_ = client.Close() // it is the last stream, so the connection closes too
		wantRest(t, server, 20)
	})
}

func TestStream_CloseFailsThePeersWrites(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		n.pair() // keeps the connection open
		client, server := n.pair()
		_, _ = client.Write(make([]byte, 10))
		time.AfterFunc(time.Second, func() { _ = client.Close() })
		if _, err := flood(server); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("got %v, want a reset", err)
		}
		wantRest(t, server, 10)
	})
}

func TestStream_KeepsItsDataIfTheConnectionBreaks(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		client, server := n.pair()
		_, _ = server.Write(make([]byte, initialWindow-1000))
		synctest.Wait()
		n.breakAll()
		synctest.Wait()
		_ = client.SetDeadline(time.Now().Add(time.Hour))
		if written, err := client.Write([]byte{1}); written != 0 || err == nil {
			t.Errorf("got %d and %v, want a write that sends nothing, which net/http may retry", written, err)
		}
		wantRest(t, client, initialWindow-1000)
	})
}

// hookedContext runs a function inside the first call of Err.
type hookedContext struct {
	context.Context
	isCalled atomic.Bool
	hook     func()
}

func (c *hookedContext) Err() error {
	if !c.isCalled.Swap(true) {
		c.hook()
	}
	return c.Context.Err()
}

// If the last data and the break arrive together, yamux may report the interrupt although it has that data. The
// scheduler decides that race, so the test holds the reader between yamux's report and its check for a break.
func TestStream_ReadsDataThatTheInterruptHasOvertaken(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		client, server := n.pair()
		synctest.Wait()
		client.session.broken = &hookedContext{Context: client.session.broken, hook: func() {
			_, _ = server.Write([]byte("end"))
			synctest.Wait()
			n.breakAll()
			synctest.Wait()
		}}
		client.interrupt()
		buffer := make([]byte, 10)
		if length, err := client.Read(buffer); string(buffer[:length]) != "end" || err != nil {
			t.Errorf("got %q and %v, want the last data", buffer[:length], err)
		}
	})
}

func TestStream_SurvivesAPauseOfThePeer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		client, server := n.pair()
		n.connections()[0].setPaused(true)
		time.AfterFunc(time.Hour, func() { n.connections()[0].setPaused(false) })
		wantExchange(t, client, server)
	})
}

func TestStream_StalledReadersHoldUpNoOther(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		for range 50 {
			_, stalled := n.pair()
			_ = stalled.SetWriteDeadline(time.Now().Add(time.Second))
			if written, err := flood(stalled); written > initialWindow || !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatalf("got %d bytes and %v, want at most one window and a timeout", written, err)
			}
		}
		client, server := n.pair()
		if took := wantExchange(t, client, server); took > 0 {
			t.Errorf("an exchange took %v, want no delay", took)
		}
		n.wantConnections(1)
	})
}

func TestStream_LargeTransfersDelayOthersLittle(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		const transfers = 4 // each way
		n.delay, n.bytesPerSecond = 10*time.Millisecond, 2<<20
		for range transfers {
			client, server := n.pair()
			for _, conn := range []net.Conn{client, server} {
				go func() { _, _ = flood(conn) }()
				go func() { _, _ = io.Copy(io.Discard, conn) }()
			}
		}
		client, server := n.pair()
		aheadMax := queueBytesMax + transfers*frameBytesMax + socketBufferBytes + frameBytesMax
		want := 2 * (n.delay + time.Duration(aheadMax)*time.Second/time.Duration(n.bytesPerSecond))
		for range 10 {
			if took := wantExchange(t, client, server); took > want {
				t.Errorf("an exchange took %v, want at most %v", took, want)
			}
		}
	})
}

// Linux's largest send buffer limits TCP to 4 MiB in each round trip. Its slow start would take longer too.
func TestStream_IsAsFastAsTCPOverADistance(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		const size, roundTrip = 64 << 20, 100 * time.Millisecond
		n.delay = roundTrip / 2
		client, server := n.pair()
		began := time.Now()
		go func() { _, _ = flood(server) }()
		if _, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, io.LimitReader(client, size), make([]byte, 32<<10)); err != nil {
			t.Fatal(err)
		}
		const slowStart = 8 // round trips from 14 KiB to 4 MiB
		if took, want := time.Since(began), (slowStart+size/(4<<20))*roundTrip; took > want {
			t.Errorf("the download took %v, want at most %v", took, want)
		}
	})
}

func TestWindow_GrowthIsLimited(t *testing.T) {
	total := new(atomic.Int64)
	first, second := &window{total: total}, &window{total: total}
	if err := first.ReserveMemory(growthMax, 128); err != nil {
		t.Fatal(err)
	}
	if initial, growth := second.ReserveMemory(initialWindow, 255), second.ReserveMemory(1, 128); initial != nil || growth == nil {
		t.Errorf("at the limit, got %v and %v, want an initial window but no growth", initial, growth)
	}
	first.Done()
	first.Done() // yamux does that after a failed open
	if got := total.Load(); got != 0 {
		t.Errorf("after the stream has ended, got a growth of %d, want 0", got)
	}
}

func TestListener_DeliversBeforeTheProcessExits(t *testing.T) {
	const size = 200 << 10
	for name, stop := range map[string]func(*network, *Stream){
		"written before the stop": func(n *network, s *Stream) {
			_, _ = s.Write(make([]byte, size))
			_, _ = s.Close(), n.listener.Close()
		},
		"written during the stop": func(n *network, s *Stream) {
			_ = n.listener.Close()
			_, _ = s.Write(make([]byte, size))
			_ = s.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				n.delay, n.bytesPerSecond = 50*time.Millisecond, 1<<20
				n.pair() // as a WebSocket, for which a server does not wait
				client, server := n.pair()
				stop(n, server)
				n.breakAll()
				wantRest(t, client, size)
			})
		})
	}
}

func TestListener_FrozenPeerDelaysAStopOnlyOnce(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		var idle []*Stream
		for range 10 {
			_, server := n.pair()
			idle = append(idle, server)
		}
		n.connections()[0].setPaused(true)
		began := time.Now()
		_ = n.listener.Close()
		for _, server := range idle {
			_ = server.Close()
		}
		if took := time.Since(began); took > deliveryTimeout {
			t.Errorf("the stop took %v, want at most %v", took, deliveryTimeout)
		}
	})
}
