package peerconns

import (
	"context"
	"net/http/httptrace"
	"sync"
	"testing"
	"time"
)

// requests is the number of requests in each check.
const requests = 200

// settleTime is how long a check waits for connections that it does not want. If a slow machine opens
// them later, the check misses a bug, but does not fail.
const settleTime = 300 * time.Millisecond

// Send sends one GET to the forwarder, and returns an error unless the owner has served it.
type Send func(ctx context.Context) error

// WantReuse checks that requests which follow each other share a connection.
func (r *Relay) WantReuse(t *testing.T, send Send) {
	t.Helper()
	before := r.accepted.Load()
	for range requests {
		if err := send(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	// One to begin with, and one because TLS connections are renewed each minute.
	if opened := r.accepted.Load() - before; opened > 2 {
		t.Errorf("%d requests in a row opened %d connections, want at most 2", requests, opened)
	}
}

// WantFewHandshakes checks that a backlog which one connection has served opens few others.
func (r *Relay) WantFewHandshakes(t *testing.T, send Send) {
	t.Helper()
	before := r.accepted.Load()
	r.connecting.Lock() // so that only the open connection can serve the backlog
	r.serveBacklog(t, send, func() { time.Sleep(settleTime) })
	r.connecting.Unlock()
	time.Sleep(settleTime) // for dials that were only postponed
	// None is needed, but each stall of half a second adds one.
	if opened := r.accepted.Load() - before; opened > 5 {
		t.Errorf("a backlog of %d requests opened %d connections, want at most 5", requests, opened)
	}
}

// WantNoLimit checks that each request of a backlog opens a connection without waiting for the others.
func (r *Relay) WantNoLimit(t *testing.T, send Send) {
	t.Helper()
	r.serveBacklog(t, send, func() {
		for begin := time.Now(); r.accepted.Load() < requests; time.Sleep(10 * time.Millisecond) {
			if time.Since(begin) > 20*time.Second {
				t.Errorf("a backlog of %d requests opened %d connections, want one each", requests, r.accepted.Load())
				return
			}
		}
	})
}

// serveBacklog stalls the owner until all requests are sent and stall has returned, and waits for the responses.
func (r *Relay) serveBacklog(t *testing.T, send Send, stall func()) {
	r.sending.Lock()
	var sent, served sync.WaitGroup
	for range requests {
		sent.Add(1)
		markSent := sync.OnceFunc(sent.Done)
		trace := &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { markSent() }}
		served.Go(func() {
			defer markSent()
			if err := send(httptrace.WithClientTrace(t.Context(), trace)); err != nil {
				t.Error(err)
			}
		})
	}
	sent.Wait()
	stall()
	r.sending.Unlock()
	served.Wait()
}
