//go:build system && linux

package agent

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/placement"
)

// These tests run three servers and three agents behind nginx. Each has a control, in which the same
// check must fail.

func yjsService(port string) []string {
	return []string{"env", "HOST=127.0.0.1", "PORT=" + port, "node", proctest.RepoPath("test/agent/yjs/node_modules/@y/websocket-server/src/server.js")}
}

// openYjsPages opens three Chromium pages on one document. edit makes each page add an entry, and
// reports whether all pages have all entries within the timeout.
func (l *agentLab) openYjsPages(address string) (edit func(timeout time.Duration) bool) {
	p := l.Command("pages"+proctest.Port(address), "node", proctest.RepoPath("test/agent/yjs/pages.js"), "ws://"+address+"/docs", "shared")
	p.Cmd.Stdout = nil
	in, err := p.Cmd.StdinPipe()
	l.Must(err)
	out, err := p.Cmd.StdoutPipe()
	l.Must(err)
	p.Start()
	l.T.Cleanup(func() {
		_ = in.Close() // lets it remove the browser's profile
		p.Status()
	})
	lines := bufio.NewReader(out)
	return func(timeout time.Duration) bool {
		l.T.Helper()
		_, _ = fmt.Fprintln(in, timeout.Milliseconds())
		line, err := lines.ReadString('\n')
		l.Must(err)
		return line == "converged\n"
	}
}

func TestAgent_Yjs(t *testing.T) {
	longtest.Skip(t)
	l := newAgentLab(t)
	l.StartServers(3)
	agents := l.StartAgents(3, yjsService, docRoute)
	edit := l.openYjsPages(l.startNginx(listenAddresses(agents)...))
	converge := func(when string) (owner *proctest.Agent, others []*proctest.Agent) {
		l.Must(wantEqual("converged "+when, edit(proctest.Timeout), true))
		return l.owner(agents, docID("shared"))
	}
	_, others := converge("at first")
	for _, a := range agents {
		if a.Metric("berth_agent_connections") == 0 {
			t.Errorf("%s has no connection, want a page on each agent", a.Name)
		}
	}
	l.move(docID("shared"), others[0])
	owner, _ := converge("after a move")
	owner.Signal(syscall.SIGTERM)
	l.Must(wantEqual("exit status", owner.Status(), 0))
	owner, _ = converge("after SIGTERM")
	owner.Kill()
	converge("after SIGKILL")
}

func TestAgent_Yjs_Control(t *testing.T) {
	longtest.Skip(t)
	l := newAgentLab(t)
	_, addresses := l.startServices(3, yjsService)
	l.Must(wantEqual("converged with nginx alone", l.openYjsPages(l.startNginx(addresses...))(5*time.Second), false))
}

// startCounterStore starts Redis, and returns the command of the Python example.
func (l *agentLab) startCounterStore() (service proctest.Service) {
	l.Command("redis", "redis-server", "--port", "0", "--unixsocket", "redis.sock", "--save", "").Start()
	l.Await("Redis", func() error { _, err := os.Stat(l.Path("redis.sock")); return err })
	return func(port string) []string { // Debian's Python, which has Debian's packages
		return []string{"/usr/bin/python3", "-B", proctest.RepoPath("examples/counter/counter.py"), "--port", port, "--redis", "unix://" + l.Path("redis.sock")}
	}
}

// incrementLog has the values that a counter has acknowledged.
type incrementLog struct {
	mu      sync.Mutex
	values  []int
	unknown int // requests that failed with a status other than 503, and may have been handled
}

func (c *incrementLog) increment(address string, header ...string) labResponse {
	resp := labRequest("POST", address, "/counters/c", header...)
	c.mu.Lock()
	defer c.mu.Unlock()
	if value, err := strconv.Atoi(resp.body); resp.status == 200 && err == nil {
		c.values = append(c.values, value)
	} else if resp.status != 503 {
		c.unknown++
	}
	return resp
}

func (c *incrementLog) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.values)
}

// lost returns how many increments are lost: their value was acknowledged twice, or exceeds the
// final one.
func (c *incrementLog) lost(final int) int {
	distinct := slices.Compact(slices.Sorted(slices.Values(c.values)))
	kept, _ := slices.BinarySearch(distinct, final+1)
	return len(c.values) - kept
}

func TestAgent_Counter(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(3)
	agents := l.StartAgents(3, l.startCounterStore(), "--route=counter=/counters/{key}", "--hooks=/berth")
	nginx, id := l.startNginx(listenAddresses(agents)...), placement.Identity{Kind: "counter", Key: "c"}
	var acknowledged incrementLog
	var clients sync.WaitGroup
	stop := make(chan struct{})
	clients.Go(func() { // an open loop, so that requests which wait for a paused agent hold up no others
		for limit := make(chan struct{}, 1000); ; {
			select {
			case <-stop:
				return
			case <-t.Context().Done():
				return
			case <-time.After(time.Second / time.Duration(longtest.Rounds(50, 10))):
			}
			limit <- struct{}{}
			clients.Go(func() { acknowledged.increment(nginx); <-limit })
		}
	})
	progress := func() (owner *proctest.Agent, others []*proctest.Agent) {
		t.Helper()
		goal := acknowledged.count() + longtest.Rounds(20, 8)
		l.Await("increments", func() error { return wantEqual("enough", acknowledged.count() >= goal, true) })
		return l.owner(agents, id)
	}

	first, others := progress()
	l.move(id, others[0])
	progress()
	l.move(id, first)
	owner, _ := progress()
	owner.Signal(syscall.SIGKILL)
	progress()
	owner.Restart()
	owner.AwaitReady()
	owner, _ = progress()
	l.Must(syscall.Kill(owner.ServicePID(), syscall.SIGKILL))
	l.Await("a restart", func() error { return wantEqual("restarts", owner.Restarts("exited"), 1) })
	owner.AwaitReady()
	for _, paused := range []string{"agent", "service", "both"} {
		owner, _ = progress()
		pids := map[string][]int{"agent": {owner.PID()}, "service": {owner.ServicePID()}, "both": {owner.ServicePID(), owner.PID()}}[paused]
		for _, pid := range pids {
			l.Must(syscall.Kill(pid, syscall.SIGSTOP))
		}
		before, err := l.Client.Lookup(t.Context(), id)
		l.Must(err)
		l.Await("a successor", func() error {
			p, _, err := l.Client.Place(t.Context(), id)
			return errors.Join(err, wantEqual("new epoch", p.Epoch > before.Epoch, true))
		})
		progress()
		for _, pid := range pids { // the service first, which may have a request to serve
			_ = syscall.Kill(pid, syscall.SIGCONT) // its agent may have killed it
			time.Sleep(100 * time.Millisecond)
		}
		owner.AwaitReady()
	}
	progress()
	close(stop)
	clients.Wait()

	l.Must(l.Client.Remove(t.Context(), id, 0, nil)) // so that the value comes from Redis
	final, err := strconv.Atoi(labRequest("GET", nginx, "/counters/c").body)
	l.Must(errors.Join(err, wantEqual("lost increments", acknowledged.lost(final), 0)))
	t.Logf("%d increments acknowledged, %d unknown, %d stored", acknowledged.count(), acknowledged.unknown, final)
	if limit := acknowledged.count() + acknowledged.unknown; final > limit {
		t.Errorf("got %d, want at most %d: a request ran twice, or despite status 503", final, limit)
	}
}

// Without agents, each copy owns the counter. The version stops a copy with the same epoch, and the
// fence one with an older epoch.
func TestAgent_Counter_Control(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	_, addresses := l.startServices(2, l.startCounterStore())
	activate := func(address, epoch string) labResponse {
		req, _ := http.NewRequest("POST", "http://"+address+"/berth/activate", strings.NewReader(`{"kind":"counter","key":"c","epoch":"`+epoch+`"}`))
		return labDo(req)
	}
	const old, current = "9007199254740992", "9007199254740993" // equal as doubles
	l.Must(errors.Join(activate(addresses[0], old).want(204), activate(addresses[1], old).want(204)))
	var acknowledged incrementLog
	l.Must(acknowledged.increment(addresses[0], "Berth-Epoch", old).want(200))
	l.Must(acknowledged.increment(addresses[1], "Berth-Epoch", old).want(500))
	l.Must(wantEqual("a write after a reload", acknowledged.increment(addresses[1], "Berth-Epoch", old), labResponse{200, "2"}))
	l.Must(activate(addresses[1], current).want(204))
	final, err := strconv.Atoi(labRequest("GET", addresses[1], "/counters/c", "Berth-Epoch", current).body)
	l.Must(errors.Join(err, wantEqual("lost increments", acknowledged.lost(final), 0)))
	l.Must(wantEqual("lost increments if the last were missing", acknowledged.lost(final-1), 1))
	l.Must(wantEqual("a stale write", acknowledged.increment(addresses[0], "Berth-Epoch", old), labResponse{503, "the counter has a newer owner"}))
	l.Must(activate(addresses[0], old).want(409))
}

// A paused agent closes nothing, and cannot kill its service. That is the control of
// TestAgent_Partition.
func TestAgent_PausedOwner(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(3)
	owner, others := l.owner(l.StartAgents(3, docService, docRoute, "--hooks=/berth"), docID("a"))
	l.awaitDocEvents("a", "activate start")
	nginx := l.startNginx(listenAddresses(others)...)
	one, two, control := l.openSocket(nginx, "a"), l.openSocket(nginx, "a"), l.openSocket(l.startNginx(owner.Listen), "a")
	owner.Signal(syscall.SIGSTOP)
	begin := time.Now()
	l.Must(wantEqual("forwarded sockets closed", closesWithin(one, proctest.Timeout) && closesWithin(two, proctest.Timeout), true))
	t.Logf("the sockets closed after %v", time.Since(begin))
	l.Must(wantEqual("socket with nginx alone closed", closesWithin(control, time.Second), false))

	l.getDoc(nginx, "/docs/a")
	events := l.awaitDocEvents("a", "activate start activate start")
	l.Must(wantEqual("live previous owners", events[3].Rivals, 1))
	owner.Signal(syscall.SIGCONT)
	l.Await("the old service's death", func() error { return wantEqual("alive", proctest.Runs(events[0].PID), false) })
}

func TestAgent_Partition(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(3)
	peerListen := l.Address()
	owner := l.NewAgent("cut-off", nestedDocService, docRoute, "--hooks=/berth", "--peer-listen", peerListen)
	network := l.startOnIsland(owner, peerListen)
	l.getDoc(owner.Listen, "/docs/a")
	l.awaitDocEvents("a", "activate start")
	nginx := l.startNginx(listenAddresses(l.StartAgents(2, docService, docRoute, "--hooks=/berth"))...)
	l.getDoc(nginx, "/docs/a")

	network.cut.Store(true)
	l.Await("a successor", func() error { return labRequest("POST", nginx, "/docs/a").want(200) })
	events := l.awaitDocEvents("a", "activate start activate start")
	l.Must(wantEqual("live previous owners", events[3].Rivals, 0))
}

// A move that waited for the socket would take the stop timeout, which no wait of the lab outlasts.
func TestAgent_SocketDelaysMove(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(3)
	agents := l.StartAgents(3, docService, docRoute, "--stop-timeout=5m")
	socket := l.openSocket(l.startNginx(listenAddresses(agents)...), "a")
	_, others := l.owner(agents, docID("a"))
	l.move(docID("a"), others[0])
	l.Must(wantEqual("socket closed", closesWithin(socket, proctest.Timeout), true))
}

// The agent cannot tell this response from one that will end.
func TestAgent_SocketDelaysMove_Control(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	agents := l.StartAgents(2, docService, docRoute, "--stop-timeout=2s")
	resp, err := labClient.Get("http://" + agents[0].Listen + "/docs/a/sleep/1h?type=text/plain")
	l.Must(err)
	defer func() { _ = resp.Body.Close() }()
	_, others := l.owner(agents, docID("a"))
	took := l.move(docID("a"), others[0])
	if _, err := io.ReadAll(resp.Body); took < 2*time.Second || err == nil {
		t.Errorf("the move took %v, and the request ended with %v; want at least the stop timeout, and an error", took, err)
	}
}

// The default lease outlasts the leader's death. That holds only for processes that get CPU time, so
// this test is not parallel.
func TestAgent_FailoverWithDefaultLease(t *testing.T) {
	l := newAgentLab(t)
	servers := l.StartServers(3)
	a := l.StartAgents(1, docService, docRoute)[0]
	before := l.getDoc(a.Listen, "/docs/a")
	for _, s := range servers {
		s.AwaitReady()
	}
	l.Leader(servers).Kill()
	for begin := time.Now(); time.Since(begin) < 6*time.Second; time.Sleep(100 * time.Millisecond) { // beyond the old lease
		l.Must(wantEqual("the service's process", l.getDoc(a.Listen, "/docs/a").PID, before.PID))
	}
	l.getDoc(a.Listen, "/docs/new") // needs the next leader
}

func TestAgent_CrashingKey(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"crash", "crash-activate"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			l := newAgentLab(t)
			l.StartServers(3)
			agents := l.StartAgents(3, docService, docRoute, "--hooks=/berth")
			nginx := l.startNginx(listenAddresses(agents)...)
			crashes := func() (n float64) {
				for _, a := range agents {
					n += a.Restarts("exited") + a.Restarts("hook_failed")
				}
				return n
			}
			requests := 0.0
			l.Await("a block", func() error {
				requests++
				resp := labRequest("POST", nginx, "/docs/"+key)
				return wantEqual("response", resp, labResponse{503, "berth agent: the request was not handled: IDENTITY_BLOCKED\n"})
			})
			if n := crashes(); n > requests {
				t.Errorf("got %v crashes by %v requests, want at most one for each", n, requests)
			}
			t.Logf("blocked after %v crashes", crashes())
			l.getDoc(nginx, "/docs/innocent")
		})
	}
}

func TestAgent_CrashingKey_Control(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	services, addresses := l.startServices(3, docService)
	nginx := l.startNginx(addresses...)
	for range services {
		labRequest("POST", nginx, "/docs/crash")
	}
	l.Must(labRequest("GET", nginx, "/docs/innocent").want(502))
}
