package connpool

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// This file tests which connections a POST gets. The pool cannot repeat a POST, so it must not send
// one on a connection that the service is about to close.

// checkablePipe is a pipe, for virtual time, whose close [conn.checkIdle] can see on a real socket.
type checkablePipe struct {
	net.Conn
	socket *os.File
}

func (c checkablePipe) SyscallConn() (syscall.RawConn, error) { return c.socket.SyscallConn() }

// closeDelay is how long a service ignores a connection before the pool can see the close.
const closeDelay = 5 * time.Millisecond

// keepAliveService closes each connection that has been idle for its keep-alive timeout.
//
// After the path /close, it closes that connection without notice. After the path /recycle, its
// worker announces a close, reads no further request, and exits 200 ms later, as gunicorn's does.
type keepAliveService struct {
	keepAlive time.Duration

	mu       sync.Mutex
	recycles int
}

func (s *keepAliveService) worker() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.recycles
}

func (s *keepAliveService) serve(conn net.Conn) {
	worker := s.worker()
	for in := bufio.NewReader(conn); ; {
		req, err := http.ReadRequest(in)
		if err != nil {
			time.Sleep(closeDelay)
			return
		}
		if s.worker() != worker {
			time.Sleep(200 * time.Millisecond)
			return
		}
		time.Sleep(time.Millisecond)
		if req.URL.Path == "/recycle" {
			s.mu.Lock()
			s.recycles++
			s.mu.Unlock()
			_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")
			return
		}
		_, _ = io.WriteString(conn, okResponse)
		if req.URL.Path == "/close" {
			time.Sleep(100 * time.Millisecond)
			return
		}
		_ = conn.SetReadDeadline(time.Now().Add(s.keepAlive))
	}
}

// withKeepAlive runs a test in virtual time, with a pool whose service is a [keepAliveService].
func withKeepAlive(t *testing.T, keepAlive time.Duration, test func(*testing.T, *scriptedPool)) {
	synctest.Test(t, func(t *testing.T) {
		p, service := newScriptedPool(), &keepAliveService{keepAlive: keepAlive}
		p.Unread = func(net.Conn) int { return 0 }
		p.Dial = func(context.Context, string, string) (net.Conn, error) {
			fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
			if err != nil {
				return nil, err
			}
			socket := os.NewFile(uintptr(fds[0]), "agent")
			t.Cleanup(func() { _ = socket.Close() })
			near, far := net.Pipe()
			p.dials.Add(1)
			go func() {
				service.serve(far)
				_, _ = syscall.Close(fds[1]), far.Close()
			}()
			return checkablePipe{near, socket}, syscall.SetNonblock(fds[0], true)
		}
		test(t, p)
		time.Sleep(2 * idleTimeout) // all connections close
	})
}

// post sends a request that must succeed, and reports whether it has reused a connection.
func (p *scriptedPool) post(t *testing.T, path string) (reused bool) {
	t.Helper()
	dials := p.dials.Load()
	resp, err := p.RoundTrip(httptest.NewRequest("POST", path, nil))
	if err != nil {
		t.Errorf("POST %s: %v", path, err)
		return false
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	return p.dials.Load() == dials
}

func (p *scriptedPool) postTogether(t *testing.T, requests int) {
	var all sync.WaitGroup
	for range requests {
		all.Go(func() { p.post(t, "/") })
	}
	all.Wait()
}

// leaveIdle sends a request, and waits until the pool has closed its connection.
func (p *scriptedPool) leaveIdle(t *testing.T, path string) {
	p.post(t, path)
	time.Sleep(2 * idleTimeout)
}

func TestPost_ReusesForLongerOnceServiceKeepsConnections(t *testing.T) {
	for idle, want := range map[time.Duration]bool{20 * time.Millisecond: true, 499 * time.Millisecond: true, 500 * time.Millisecond: false} {
		withKeepAlive(t, time.Minute, func(t *testing.T, p *scriptedPool) {
			p.leaveIdle(t, "/")
			p.postTogether(t, 2)
			time.Sleep(idle)
			if got := p.post(t, "/"); got != want {
				t.Errorf("after %v: got a reused connection: %v, want %v", idle, got, want)
			}
		})
	}
}

// A service may close a connection when work fails that has followed the response, as uvicorn does. Under a
// light load, a longer reuse would save little, and would fail the next POST.
func TestPost_LightLoadGetsNewConnection(t *testing.T) {
	withKeepAlive(t, time.Minute, func(t *testing.T, p *scriptedPool) {
		p.postTogether(t, 2)
		time.Sleep(2 * idleTimeout)
		p.post(t, "/")
		p.post(t, "/close")
		time.Sleep(50 * time.Millisecond)
		if p.post(t, "/") {
			t.Error("got a reused connection, want a new one")
		}
	})
}

// The responses to requests that share a statement arrive together, and so do the next requests. A busy
// event loop is also slow to read a new connection, so the pool closes idle ones as if threads were scarce.
func TestPost_LearnsUnderLoad(t *testing.T) {
	for _, acceptTime := range []time.Duration{0, 3 * stallTime} {
		withKeepAlive(t, time.Minute, func(t *testing.T, p *scriptedPool) {
			acceptAfter(p, acceptTime)
			for round := range 60 {
				if round == 30 {
					p.dials.Store(0)
				}
				p.postTogether(t, 4)
				time.Sleep(40 * time.Millisecond)
			}
			if got := p.dials.Load(); got != 0 {
				t.Errorf("accepting takes %v: got %d new connections after the first second, want none", acceptTime, got)
			}
		})
	}
}

// slowPipe is a connection whose service reads nothing before some time.
type slowPipe struct {
	net.Conn
	accepted time.Time
}

func (c slowPipe) Write(p []byte) (int, error) {
	time.Sleep(time.Until(c.accepted))
	return c.Conn.Write(p)
}

func acceptAfter(p *scriptedPool, delay time.Duration) {
	dial := p.Dial
	p.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		return slowPipe{conn, time.Now().Add(delay)}, err
	}
	p.Unread = func(conn net.Conn) int { return int(max(0, time.Until(conn.(slowPipe).accepted))) }
}

// Long polls hold all threads but one, so the connection that tests the keep-alive timeout must give up its thread.
func TestPost_LearningLeavesLastThread(t *testing.T) {
	for _, threads := range []int{1, 2, 4} {
		synctest.Test(t, func(t *testing.T) {
			var work atomic.Int64
			p, busy := newScriptedPool(), make(chan struct{}, threads)
			p.Timeout = time.Minute
			p.Unread = func(conn net.Conn) int { return int(conn.(*queuedPipe).unread.Load()) }
			p.Dial = func(context.Context, string, string) (net.Conn, error) {
				near, far := net.Pipe()
				conn := &queuedPipe{Conn: near}
				conn.unread.Store(1)
				go func() {
					busy <- struct{}{}
					conn.unread.Store(0)
					serveRequests(far, func() { time.Sleep(time.Duration(work.Load())) })
					<-busy
				}()
				return conn, nil
			}
			work.Store(int64(time.Millisecond))
			p.postTogether(t, threads)
			time.Sleep(shortIdle)
			work.Store(int64(2 * time.Second))
			begin := time.Now()
			p.postTogether(t, threads)
			want := roundTimeMax + 2*stallTime
			if threads == 1 {
				want = stallTime
			}
			if got := time.Since(begin) - 2*time.Second; got > want {
				t.Errorf("%d threads: a request waited for %v, want at most %v", threads, got, want)
			}
			time.Sleep(2 * idleTimeout)
		})
	}
}

// Each request arrives just as the service gives up the previous request's connection.
func TestPost_SurvivesShortKeepAlive(t *testing.T) {
	for _, keepAlive := range []time.Duration{20 * time.Millisecond, 100 * time.Millisecond, 490 * time.Millisecond, time.Second} {
		withKeepAlive(t, keepAlive, func(t *testing.T, p *scriptedPool) {
			for begin := time.Now(); time.Since(begin) < 3*idleTimeout; time.Sleep(keepAlive + closeDelay/2) {
				p.post(t, "/")
			}
		})
	}
	withKeepAlive(t, 0, func(t *testing.T, p *scriptedPool) {
		for range 30 {
			p.post(t, "/")
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// A service that closes only some connections early also leaves many open for a second.
func TestPost_UnannouncedCloseEndsLongerReuse(t *testing.T) {
	for _, paths := range [][]string{{"/", "/close"}, {"/close", "/"}, {"/", "/close", "/"}} {
		withKeepAlive(t, time.Minute, func(t *testing.T, p *scriptedPool) {
			for _, path := range paths {
				p.leaveIdle(t, path)
				time.Sleep(reusePause)
			}
			p.postTogether(t, 2)
			if !p.post(t, "/") {
				t.Errorf("after %q: got a new connection, want the one that has just been used", paths)
			}
			time.Sleep(shortIdle)
			if p.post(t, "/") {
				t.Errorf("after %q: got a connection that was idle for %v, want a new one", paths, shortIdle)
			}
		})
	}
}

func TestPost_AvoidsRecycledWorker(t *testing.T) {
	withKeepAlive(t, time.Minute, func(t *testing.T, p *scriptedPool) {
		p.leaveIdle(t, "/")
		p.postTogether(t, 3)
		time.Sleep(50 * time.Millisecond)
		p.post(t, "/recycle")
		p.postTogether(t, 3)
	})
}
