package connpool

import (
	"bufio"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// load is a number of callers, each of which pauses after a response.
type load struct {
	callers      int
	pause        time.Duration // the mean
	percentPosts int
}

const loadTime = 5 * time.Second

type loadResult struct {
	requests, dials int
	slowest         time.Duration
}

// service starts a service, and returns the function that serves each of its connections.
type service func() func(near *queuedPipe, far net.Conn)

// run puts the load on a service, in virtual time.
func (l load) run(t *testing.T, start service) (r loadResult) {
	synctest.Test(t, func(t *testing.T) {
		p, serve := newScriptedPool(), start()
		p.Timeout = time.Minute
		p.Unread = func(conn net.Conn) int { return int(conn.(*queuedPipe).unread.Load()) }
		p.IsUnaccepted = func(conn net.Conn) bool { return !conn.(*queuedPipe).isAccepted.Load() }
		p.Dial = func(context.Context, string, string) (net.Conn, error) {
			p.dials.Add(1)
			near, far := net.Pipe()
			conn := &queuedPipe{Conn: near}
			conn.unread.Store(1)
			go serve(conn, far)
			return conn, nil
		}
		defer p.CloseIdleConnections()

		times := make([][]time.Duration, l.callers)
		var group sync.WaitGroup
		for i := range times {
			group.Go(func() { times[i] = l.call(t, p, rand.New(rand.NewPCG(1, uint64(i)))) })
		}
		group.Wait()
		all := slices.Concat(times...)
		r = loadResult{requests: len(all), dials: int(p.dials.Load()), slowest: slices.Max(all)}
	})
	return r
}

// call runs one caller, and returns the time of each request.
func (l load) call(t *testing.T, p *scriptedPool, random *rand.Rand) (times []time.Duration) {
	get, post := httptest.NewRequest("GET", "/", nil), httptest.NewRequest("POST", "/", nil)
	for end := time.Now().Add(loadTime); time.Now().Before(end); {
		time.Sleep(time.Duration(random.ExpFloat64() * float64(l.pause)))
		req := get
		if random.IntN(100) < l.percentPosts {
			req = post
		}
		begin := time.Now()
		resp, err := p.RoundTrip(req)
		if err != nil {
			t.Error(err)
			break
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		times = append(times, time.Since(begin))
	}
	return times
}

// serveRequests calls work before each response.
func serveRequests(conn net.Conn, work func()) {
	for in := bufio.NewReader(conn); ; {
		if _, err := http.ReadRequest(in); err != nil {
			return
		}
		work()
		_, _ = io.WriteString(conn, okResponse)
	}
}

// eventLoop is a service that runs one request at a time. Like Node.js, it accepts one connection in
// each round, and reads that connection in the next.
func eventLoop(work time.Duration) service {
	return func() func(*queuedPipe, net.Conn) {
		// Both are queues. Only one connection at a time waits among the requests to be accepted.
		loop, listener := make(chan struct{}, 1), make(chan struct{}, 1)
		return func(near *queuedPipe, far net.Conn) {
			listener <- struct{}{}
			loop <- struct{}{}
			near.isAccepted.Store(true)
			<-loop
			<-listener
			serveRequests(far, func() {
				loop <- struct{}{}
				near.unread.Store(0)
				time.Sleep(work)
				<-loop
			})
		}
	}
}

// threadPool is a service that gives each connection a thread until it closes.
func threadPool(size int, work time.Duration) service {
	return func() func(*queuedPipe, net.Conn) {
		threads := make(chan struct{}, size)
		return func(near *queuedPipe, far net.Conn) {
			threads <- struct{}{}
			near.isAccepted.Store(true)
			near.unread.Store(0)
			serveRequests(far, func() { time.Sleep(work) })
			<-threads
		}
	}
}

func TestPool_KeepsConnectionsToBusyEventLoop(t *testing.T) {
	for _, l := range []load{
		{callers: 40, pause: 5 * time.Millisecond, percentPosts: 10},
		{callers: 128, pause: 100 * time.Millisecond, percentPosts: 10},
	} {
		got := l.run(t, eventLoop(time.Millisecond))
		if want := 3 * l.callers; got.dials > want {
			t.Errorf("%+v: got %d connections for %d requests, want at most %d", l, got.dials, got.requests, want)
		}
	}
}

// The callers send twice as many requests as the service can serve.
func TestPool_BacklogOfEventLoopCostsFewConnections(t *testing.T) {
	got := load{callers: 2000, pause: time.Second, percentPosts: 100}.run(t, eventLoop(time.Millisecond))
	if want := got.requests / 10; got.dials > want {
		t.Errorf("got %d connections for %d requests, want at most %d", got.dials, got.requests, want)
	}
	if want := 3 * time.Second; got.slowest > want {
		t.Errorf("got a request that took %v, want at most %v", got.slowest, want)
	}
}

// If each connection stayed open, the rounds would grow, and the last caller would wait until the load ends.
func TestPool_EventLoopStarvesNoCaller(t *testing.T) {
	got := load{callers: 250, pause: 20 * time.Millisecond}.run(t, eventLoop(time.Millisecond))
	if want := 3 * time.Second; got.slowest > want {
		t.Errorf("got a request that took %v, want at most %v", got.slowest, want)
	}
}

// The wait for an event loop must not leave a service's threads to idle connections.
func TestPool_ThreadsStayInUse(t *testing.T) {
	const threads, work = 32, 30 * time.Millisecond
	const possible = int(threads * loadTime / work)
	for name, test := range map[string]struct {
		load     load
		requests int
		slowest  time.Duration
	}{
		"a fifth of its rate": {load{callers: 128, pause: 20 * work, percentPosts: 100}, possible / 5, 4 * work},
		"twice its rate":      {load{callers: 128, pause: work, percentPosts: 50}, possible * 92 / 100, 20 * work},
	} {
		got := test.load.run(t, threadPool(threads, work))
		if got.requests < test.requests || got.slowest > test.slowest {
			t.Errorf("%s: got %d requests within up to %v, want at least %d within %v",
				name, got.requests, got.slowest, test.requests, test.slowest)
		}
	}
}
