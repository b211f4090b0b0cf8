package raftnode_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// randomBytes returns n pseudorandom bytes.
func randomBytes(n int) []byte {
	r := rand.New(rand.NewPCG(1, 2))
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// clientHello is the start of a TLS handshake.
var clientHello = append([]byte("\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"), randomBytes(506)...)

const http2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// sendUntilClosed connects to an address, sends b, and waits up to an hour for the server to close
// the connection. It returns the reply and the time taken.
func sendUntilClosed(t *testing.T, c *raftnodetest.Cluster, address string, b []byte) (reply []byte, took time.Duration, err error) {
	t.Helper()
	conn, err := c.Network.Host("client").Dial(context.Background(), address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	begin := time.Now()
	_ = conn.SetDeadline(begin.Add(time.Hour))
	var writing sync.WaitGroup
	defer writing.Wait()
	defer conn.Close()
	writing.Go(func() { _, _ = conn.Write(b) }) // the server may not read all of it
	reply, err = io.ReadAll(conn)
	took = time.Since(begin)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return reply, took, errors.New("the connection is still open")
	}
	return reply, took, nil
}

// allocated returns the number of bytes allocated since the process started.
func allocated() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.TotalAlloc
}

// wantServing checks that the cluster still serves requests.
func wantServing(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client, key string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	p, _, err := client.Place(ctx, nodetest.File(key))
	if err != nil {
		t.Errorf("place after %s: %v", key, err)
		return
	}
	if q, err := client.Lookup(ctx, nodetest.File(key)); err != nil || q.Epoch != p.Epoch {
		t.Errorf("look up after %s: got %+v, %v, want epoch %d", key, q, err, p.Epoch)
	}
}

// On every port, malformed input closes the connection promptly and allocates little memory.
func TestBadInput_ClosesConnection(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		l := c.Leader(nil)
		good := nodetest.NewServerFields(l)
		with := func(field, value string) map[string]any {
			m := nodetest.NewServerFields(l)
			m[field] = value
			return m
		}
		half := func(b []byte) []byte { return b[:len(b)/2] }
		raft := func(b string) []byte { return append(nodetest.Handshake(1, nodetest.KindRaft, good), b...) }
		const (
			handshakeBound = 5*time.Second + time.Second
			headerBound    = 5*time.Second + time.Second
			bodyBound      = 30*time.Second + time.Second
			prefaceBound   = 5*time.Second + time.Second
		)
		for _, tt := range []struct {
			port, name string
			bytes      []byte
			bound      time.Duration
			reply      string // a substring of the reply
		}{
			{"7421", "nothing", nil, handshakeBound, ""},
			{"7421", "noise", randomBytes(64 << 10), 0, ""},
			{"7421", "TLS", clientHello, 0, ""},
			{"7421", "HTTP", []byte("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"), 0, ""},
			{"7421", "HTTP/2", []byte(http2Preface), 0, ""},
			{"7421", "another version", nodetest.Handshake(2, nodetest.KindRaft, good), 0, ""},
			{"7421", "kind 0", nodetest.Handshake(1, 0, good), 0, ""},
			{"7421", "kind 4", nodetest.Handshake(1, 4, good), 0, ""},
			{"7421", "the largest length", []byte("BRTH\x01\x01\xff\xff\xff\xff{"), 0, ""},
			{"7421", "a length and silence", []byte("BRTH\x01\x01\x00\x00\x70\x00{"), handshakeBound, ""},
			{"7421", "half a header", []byte("BRTH\x01"), handshakeBound, ""},
			{"7421", "half a handshake", half(nodetest.Handshake(1, nodetest.KindRaft, good)), handshakeBound, ""},
			{"7421", "no JSON", []byte("BRTH\x01\x01\x00\x00\x00\x04nope"), 0, ""},
			{"7421", "a JSON list", []byte("BRTH\x01\x01\x00\x00\x00\x02[]"), 0, ""},
			{"7421", "a deep list", fmt.Appendf([]byte("BRTH\x01\x03\x00\x00\x4e\x20"), "%s", strings.Repeat("[", 20_000)), 0, ""},
			{"7421", "JSON null", []byte("BRTH\x01\x01\x00\x00\x00\x04null"), 0, "other cluster"},
			{"7421", "another cluster", nodetest.Handshake(1, nodetest.KindRaft, with("cluster", "x")), 0, "other cluster"},
			{"7421", "another cluster's call", nodetest.Handshake(1, nodetest.KindPeer, with("cluster", "x")), 0, "other cluster"},
			{"7421", "another server", nodetest.Handshake(1, nodetest.KindRaft, with("to", "x")), 0, "other server"},
			{"7421", "another disk", nodetest.Handshake(1, nodetest.KindRaft, with("server", c.Others(l)[0].Name)), 0, "other disk"},
			{"7421", "a malformed hello", nodetest.Handshake(1, nodetest.KindHello, map[string]any{"server": "x", "hello": []int{1}}), 0, l.Node.Cluster()},
			{"7421", "noise for Raft", raft(string(randomBytes(64 << 10))), 0, ""},
			{"7421", "an unknown message for Raft", raft("\xff"), 0, ""},
			{"7421", "text for Raft", raft("\x00GET / HTTP/1.1\r\n\r\n"), 0, ""},
			{"7421", "noise for gRPC", append(nodetest.Handshake(1, nodetest.KindPeer, good), randomBytes(64<<10)...), 0, ""},
			{"7421", "silence for gRPC", nodetest.Handshake(1, nodetest.KindPeer, good), prefaceBound, ""},

			{"7420", "nothing", nil, prefaceBound, ""},
			{"7420", "noise", randomBytes(64 << 10), 0, ""},
			{"7420", "TLS", clientHello, 0, ""},
			{"7420", "HTTP", []byte("GET /v1/cluster HTTP/1.1\r\nHost: localhost\r\n\r\n"), 0, ""},
			{"7420", "a handshake", nodetest.Handshake(1, nodetest.KindRaft, good), 0, ""},
			{"7420", "half a preface", []byte(http2Preface[:9]), prefaceBound, ""},
			{"7420", "a preface and silence", []byte(http2Preface), prefaceBound, ""},
			{"7420", "a preface and noise", append([]byte(http2Preface), randomBytes(64<<10)...), 0, ""},
			{"7420", "the largest frame", []byte(http2Preface + "\x00\x00\x00\x04\x00\x00\x00\x00\x00" + "\xff\xff\xff\x00\x00\x00\x00\x00\x01"), 0, ""},
			{"7420", "settings and silence", []byte(http2Preface + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"), 16 * time.Second, ""}, // keepalive timeout

			{"7422", "nothing", nil, headerBound, ""},
			// the server rejects it without reading all of it, so the reply may be lost
			{"7422", "noise", randomBytes(64 << 10), 0, ""},
			{"7422", "TLS", clientHello, headerBound, ""},
			{"7422", "a handshake", nodetest.Handshake(1, nodetest.KindRaft, good), headerBound, ""},
			{"7422", "HTTP/2", []byte(http2Preface), 0, ""},
			{"7422", "half a header", []byte("GET / HTT"), headerBound, ""},
			{"7422", "an endless header", []byte("GET / HTTP/1.1\r\nHost: localhost\r\nX: " + strings.Repeat("x", 1<<20)), headerBound, "431 Request Header Fields Too Large"},
			{"7422", "a negative length", []byte("POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: -1\r\n\r\n"), 0, "400 Bad Request"},
			{"7422", "a huge length and silence", []byte("POST /v1/placements:batchPlace HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9223372036854775807\r\n\r\n{"), 0, "413 Request Entity Too Large"},
			{"7422", "an endless body", []byte("POST /livez HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n"), bodyBound, "408 Request Timeout"},
			{"7422", "malformed chunks", []byte("POST /v1/placements:batchPlace HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nnonsense\r\n"), bodyBound, "400 Bad Request"},
			{"7422", "a huge chunk", []byte("POST /v1/placements:batchPlace HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n7fffffffffffffff\r\n"), bodyBound, "408 Request Timeout"},
		} {
			before := allocated()
			reply, took, err := sendUntilClosed(t, c, l.Host+":"+tt.port, tt.bytes)
			if err != nil || took > tt.bound+time.Second {
				t.Errorf("port %s, %s: after %v: %v, want a close within %v", tt.port, tt.name, took, err, tt.bound)
			}
			if !bytes.Contains(reply, []byte(tt.reply)) {
				t.Errorf("port %s, %s: got %.300q, want %q in it", tt.port, tt.name, reply, tt.reply)
			}
			// The cluster itself allocates less than a megabyte a second.
			if used := allocated() - before; used > 64<<20+uint64(took.Seconds())<<20 {
				t.Errorf("port %s, %s: %d MiB were allocated, want at most 64 MiB and 1 MiB a second", tt.port, tt.name, used>>20)
			}
		}
		wantServing(t, c, client, "the garbage")
		if got := c.Leader(nil); got != l {
			t.Errorf("got leader %s, want %s", got.Name, l.Name)
		}
		if m, _ := nodetest.Scrape(t, nodetest.HTTP(t, c, l)); m["berth_raft_port_garbage_total"] < 13 {
			t.Errorf("%v connections were counted as garbage, want at least 13", m["berth_raft_port_garbage_total"])
		}
	})
}

// A sender controls the lengths in Raft's messages, so memory is allocated only for data that has
// arrived.
func TestBadInput_HugeRaftMessageLength(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		l := c.Leader(nil)
		text := func(s string) string { return string([]byte{byte(0xa0 + len(s))}) + s }
		for name, message := range map[string]string{
			"entries":  "\x00\x81" + text("Entries") + "\xdd\xff\xff\xff\xff",
			"data":     "\x00\x81" + text("Entries") + "\x91\x81" + text("Data") + "\xc6\xff\xff\xff\xff",
			"leader":   "\x00\x81" + text("Leader") + "\xdb\xff\xff\xff\xff",
			"map":      "\x00\xdf\xff\xff\xff\xff",
			"snapshot": "\x02\x82" + text("Size") + "\xcf\x7f\xff\xff\xff\xff\xff\xff\xff" + text("Configuration") + "\xc6\xff\xff\xff\xff",
		} {
			conn, err := c.Network.Host("client").Dial(context.Background(), l.Host+":7421")
			if err != nil {
				t.Fatal(err)
			}
			before := allocated()
			if _, err := conn.Write(nodetest.Handshake(1, nodetest.KindRaft, nodetest.NewServerFields(l))); err != nil {
				t.Fatal(err)
			}
			if reply, err := nodetest.ReadHandshakeReply(conn); err != nil || reply["refused"] != nil {
				t.Fatalf("handshake: got %v, %v, want it accepted", reply, err)
			}
			if _, err := conn.Write([]byte(message)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			if used := allocated() - before; used > 64<<20 {
				t.Errorf("%s: %d MiB were allocated, want at most 64", name, used>>20)
			}
			_ = conn.Close()
		}
		wantServing(t, c, client, "the huge lengths")
	})
}

// The Raft port limits the number and duration of concurrent handshakes.
func TestBadInput_ManyIdleConnections(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		l := c.Leader(nil)
		const connections, handshakesMax = 300, 256
		begin := time.Now()
		ended := make(chan time.Duration, connections)
		for range connections {
			conn, err := c.Network.Host("client").Dial(context.Background(), l.Host+":7421")
			if err != nil {
				t.Fatal(err)
			}
			go func() {
				defer conn.Close()
				_, _ = io.Copy(io.Discard, conn)
				ended <- time.Since(begin)
			}()
		}
		wantServing(t, c, client, "the silence")
		rejected := 0
		for range connections {
			switch took := <-ended; {
			case took < time.Second:
				rejected++
			case took > 6*time.Second:
				t.Errorf("an idle connection stayed open for %v, want at most 6s", took)
			}
		}
		// The servers' own hellos use slots too.
		if rejected < connections-handshakesMax || rejected > connections-handshakesMax+8 {
			t.Errorf("%d of %d connections were closed immediately, want those over %d", rejected, connections, handshakesMax)
		}
		if got := c.Leader(nil); got != l {
			t.Errorf("got leader %s, want %s", got.Name, l.Name)
		}
	})
}

// A server neither retains nor dials an unbounded number of names from hellos.
func TestBadInput_HellosWithManyNames(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		l := c.Leader(nil)
		hello := map[string]any{"cluster": l.Node.Cluster(), "removed": []string{strings.Repeat("x", 28<<10)}}
		live := func() uint64 {
			runtime.GC()
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			return m.HeapAlloc
		}
		before, tasks := live(), runtime.NumGoroutine()
		for i := range longtest.Rounds(2000, 300) {
			g := map[string]any{"cluster": l.Node.Cluster(), "server": fmt.Sprint("x", i), "incarnation": "x", "address": fmt.Sprintf("nowhere:%d", i), "hello": hello}
			if _, _, err := sendUntilClosed(t, c, l.Host+":7421", nodetest.Handshake(1, nodetest.KindHello, g)); err != nil {
				t.Fatal(err)
			}
		}
		c.Network.Cut(l.Host, "nowhere", true) // dials to that host block
		time.Sleep(4500 * time.Millisecond)
		if n := runtime.NumGoroutine() - tasks; n > 1000 {
			t.Errorf("%d goroutines more than before, want at most 1000", n)
		}
		if after := live(); after > before+16<<20 {
			t.Errorf("the heap has grown by %d MiB, want at most 16", (after-before)>>20)
		}
		c.Network.Cut(l.Host, "nowhere", false)
		wantServing(t, c, client, "the hellos")
	})
}

// A page token may name any server. An unknown server is not dialed, and no state is kept for it.
func TestBadInput_PageTokensOfUnknownServers(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		s := c.Leader(nil)
		api := apiv1.NewPlacementsClient(c.Dial("client", s))
		for i := range 10 {
			token := base64.RawURLEncoding.EncodeToString(append(make([]byte, 28), fmt.Sprint("x", i)...))
			_, err := api.List(t.Context(), &apiv1.ListRequest{PageToken: token})
			if r, _, _ := apiv1.ReasonOf(err); r != apiv1.ReasonIndexCompacted {
				t.Errorf("a page of x%d: got %v, want INDEX_COMPACTED", i, err)
			}
		}
		if n := s.Node.PeerConnections(); n != 0 {
			t.Errorf("got %d connections to unknown servers, want 0", n)
		}
	})
}

// A server closes cleanly while unidentified clients hold connections to all its ports. A leaked
// goroutine would keep the bubble from ending.
func TestClose_WithUnidentifiedConnections(t *testing.T) {
	nodetest.WithCluster(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster) {
		s := c.Leader(nil)
		nodetest.AwaitReady(t, c, s)
		var reading sync.WaitGroup
		for port, b := range map[string][]byte{
			"7420": []byte(http2Preface), "7421": []byte("BRTH\x01"), "7422": []byte("POST /v1/placements:batchPlace HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\n{"),
		} {
			for _, sent := range [][]byte{nil, b} {
				conn, err := c.Network.Host("client").Dial(context.Background(), s.Host+":"+port)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := conn.Write(sent); err != nil {
					t.Fatal(err)
				}
				reading.Go(func() {
					defer conn.Close()
					_, _ = io.Copy(io.Discard, conn)
				})
			}
		}
		begin := time.Now()
		s.Stop()
		reading.Wait()
		if took := time.Since(begin); took > 6*time.Second {
			t.Errorf("closed after %v, want at most 6s", took)
		}
		time.Sleep(time.Second) // net/http sleeps for half of that after a request that it has not read whole
	})
}
