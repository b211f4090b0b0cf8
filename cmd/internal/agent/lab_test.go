//go:build linux

package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/netutil"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/cmd/internal/agent/service"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// lab runs a cluster, agents and fake services in virtual time.
type lab struct {
	steps atomic.Pointer[sweep.Row] // the row with the names of the steps of migrate

	*testing.T
	cluster *lookuptest.Cluster
	network *raftnodetest.Network // carries HTTP; the cluster has its own

	mu     sync.Mutex
	events []string // of all services, such as "a1 SIGTERM" and "a1 deactivate 42"
}

func runLab(t *testing.T, test func(*lab)) { runLabWith(t, lookuptest.Config{Servers: 1}, test) }

func runLabWith(t *testing.T, config lookuptest.Config, test func(*lab)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Hour) }) // for idle connections
		test(&lab{T: t, cluster: lookuptest.Start(t, config), network: raftnodetest.NewNetwork()})
	})
}

func (l *lab) record(words ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, strings.Join(words, " "))
}

func (l *lab) history() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.events)
}

// count returns how many events start with prefix.
func (l *lab) count(prefix string) int {
	return len(slices.DeleteFunc(l.history(), func(e string) bool { return !strings.HasPrefix(e, prefix) }))
}

func (l *lab) wantCount(prefix string, want int) {
	l.Helper()
	if got := l.count(prefix); got != want {
		l.Errorf("got %d events %q, want %d", got, prefix, want)
	}
}

// wantOrder checks that each event has happened, and compares their first occurrences.
func (l *lab) wantOrder(want ...string) {
	l.Helper()
	got, last := l.history(), -1
	for _, e := range want {
		i := slices.Index(got, e)
		if i <= last {
			l.Fatalf("got the events %q, want the order %q", got, want)
		}
		last = i
	}
}

func (l *lab) await(what string, done func() bool) {
	l.Helper()
	for begin := time.Now(); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Since(begin) > 3*time.Minute {
			l.Fatalf("timed out waiting for %s; events: %q", what, l.history())
		}
	}
}

func (l *lab) awaitEvent(e string) {
	l.Helper()
	l.await(e, func() bool { return l.count(e) > 0 })
}

// request returns the status and the body of a response, or 0 and an error's text. header
// alternates names and values.
func (l *lab) request(method, url string, header ...string) (int, string) {
	req, err := http.NewRequestWithContext(l.Context(), method, url, nil)
	if err != nil {
		return 0, err.Error()
	}
	for pair := range slices.Chunk(header, 2) {
		req.Header.Add(pair[0], pair[1])
	}
	transport := &http.Transport{DialContext: l.dialFrom("user"), DisableKeepAlives: true}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(body)
}

func (l *lab) dialFrom(host string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		return l.network.Host(host).Dial(ctx, address)
	}
}

func (a *labAgent) dialPeer(ctx context.Context, network, address string) (net.Conn, error) {
	if a.afterDial != nil {
		defer a.afterDial()
	}
	return httpproxy.ExpireUnused(a.lab.dialFrom(a.name))(ctx, network, address)
}

// labAgent is an agent and its [service.Host]. Set its fields before start.
type labAgent struct {
	lab    *lab
	name   string
	config Config

	afterDial func() // runs before a new connection to a peer is used; may be nil

	// handle, if not nil, runs before the service responds, and returns the status. what is "health",
	// the name of a hook, or the method of any other request. ctx ends with the process.
	handle             func(ctx context.Context, what, key string) int
	exitTime, killTime time.Duration // how long the service survives SIGTERM and SIGKILL
	threads            int           // if not zero, how many connections the service accepts at a time
	server             string        // the value of the header Server
	searchTime         time.Duration // how long the search for workers takes
	workers            atomic.Int32  // how many it finds
	exposed            string        // where the service listens beyond loopback
	// serve, if not nil, handles the requests of clients instead.
	serve http.HandlerFunc
	// hook, if not nil, handles the hooks instead.
	hook func(w http.ResponseWriter, name string, body hookRequest)
	// inspectHook, if not nil, first sees the request of each hook.
	inspectHook  func(*http.Request, hookRequest)
	failsToStart atomic.Bool
	backlogFull  atomic.Bool  // connections to the service time out
	unread       atomic.Int64 // what the kernel reports for each connection to the service

	freePorts atomic.Int64 // how many the agent has taken

	dials    atomic.Int64                // to the service
	process  atomic.Pointer[fakeProcess] // the latest
	log      strings.Builder             // read it only after wait
	keys     *keys.Table
	front    *frontend
	shutDown context.CancelFunc
	wait     func() error // for the result of the agent
}

// newAgent prepares an agent with hooks, and the default timeouts.
func (l *lab) newAgent(name string) *labAgent {
	c := validConfig()
	c.Member.Name = placement.MemberID(name)
	c.Member.Now = l.cluster.Now
	c.Listen, c.PeerListen, c.AdminListen = name+":8080", name+":8081", name+":8082"
	c.MaxConnections = 10_000
	c.StartTimeout, c.HealthInterval = time.Minute, 2*time.Second
	c.HookTimeout, c.StopTimeout = 10*time.Second, 10*time.Second
	c.ResponseTimeout, c.LeaveTimeout = 30*time.Second, 30*time.Second
	return &labAgent{lab: l, name: name, config: c}
}

// launch starts the agent without waiting for it.
func (a *labAgent) launch() {
	l := a.lab
	if a.config.isGateway() {
		a.config.PeerListen = ""
	}
	agent, err := New(a.config, slog.New(slog.NewTextHandler(io.MultiWriter(l.Output(), &a.log), nil)).With("agent", a.name))
	if err != nil {
		l.Fatal(err)
	}
	client := l.cluster.NewClient(a.name)
	agent.host = a
	agent.front = newFrontend(&agent.config, agent.table, client, nil, agent.report)
	agent.front.transport.Base.DialContext = a.dialPeer
	ctx, cancel := context.WithCancel(l.Context())
	var running sync.WaitGroup
	running.Go(func() { err = agent.serve(ctx, client, nil) })
	l.Cleanup(running.Wait)
	a.shutDown, a.keys, a.front = cancel, agent.front.keys, agent.front
	a.wait = func() error {
		running.Wait()
		return err
	}
}

func (a *labAgent) start() *labAgent {
	a.lab.Helper()
	a.launch()
	a.lab.await(a.name+" to be ready", a.isReady)
	return a
}

// stop shuts the agent down, and expects no error.
func (a *labAgent) stop() {
	a.lab.Helper()
	a.shutDown()
	if err := a.wait(); err != nil {
		a.lab.Errorf("%s: got %v, want a graceful shutdown", a.name, err)
	}
}

func (a *labAgent) isReady() bool {
	status, _ := a.lab.request("GET", "http://"+a.config.AdminListen+"/readyz")
	return status == http.StatusOK
}

// awaitRestart waits until the agent has counted one restart for a reason, and is ready again.
func (a *labAgent) awaitRestart(reason string) {
	a.lab.Helper()
	a.lab.await("a restart for "+reason, func() bool {
		time.Sleep(time.Second) // gathering the metrics is slow
		_, metrics := a.lab.request("GET", "http://"+a.config.AdminListen+"/metrics")
		return strings.Contains(metrics, fmt.Sprintf("berth_agent_restarts_total{reason=%q} 1\n", reason)) && a.isReady()
	})
}

// want sends a request to the agent, checks the status, and returns the body.
// Like an agent, it sends a request with a routing header to the port for peers.
func (a *labAgent) want(status int, method, path string, header ...string) string {
	a.lab.Helper()
	address := a.config.Listen
	if slices.Contains(header, headerRoute) {
		address = a.config.PeerListen
	}
	got, body := a.lab.request(method, "http://"+address+path, header...)
	if got != status {
		a.lab.Errorf("%s %s at %s: got %d %q, want %d", method, path, a.name, got, body, status)
	}
	return body
}

func (a *labAgent) Workers(context.Context) []int {
	time.Sleep(a.searchTime)
	return make([]int, a.workers.Load())
}

func (a *labAgent) SampleWorkers(context.Context) []int { return make([]int, a.workers.Load()) }

// workerPID is the process that accepts the connections of each service.
const workerPID = 100

func (a *labAgent) FindWorker(context.Context) int { return workerPID }

func (a *labAgent) ExposedAddress(context.Context) string { return a.exposed }

func (a *labAgent) Listen(address string) (net.Listener, error) {
	if address == "127.0.0.1:0" {
		address = fmt.Sprintf("%s:%d", a.name, 4000+a.freePorts.Add(1))
	}
	return a.lab.network.Host(a.name).Listen(address)
}

func (a *labAgent) UnreadBytes(net.Conn) int { return int(cmp.Or(a.unread.Load(), -1)) }

func (a *labAgent) DialService(ctx context.Context, _, _ string) (net.Conn, error) {
	a.dials.Add(1)
	if a.backlogFull.Load() {
		ctxtime.Wait(ctx, 2*time.Second)
		return nil, os.ErrDeadlineExceeded
	}
	return a.lab.network.Host(a.name).Dial(ctx, a.name+":3000")
}

func (a *labAgent) StartService(_ context.Context, env []string, onExit func(int)) (service.Process, error) {
	listener, err := a.Listen(a.name + ":3000")
	if err != nil {
		return nil, err
	}
	if a.threads > 0 {
		listener = netutil.LimitListener(listener, a.threads)
	}
	p := &fakeProcess{agent: a, env: env, onExit: onExit, listener: listener}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.server.Handler = p
	a.process.Store(p)
	p.record("exec")
	if a.failsToStart.Load() {
		p.crash()
	}
	go func() { _ = p.server.Serve(listener) }()
	return p, nil
}

// fakeProcess is one run of a service. It records its signals, and the requests that succeed.
type fakeProcess struct {
	agent    *labAgent
	env      []string
	onExit   func(int)
	listener net.Listener
	server   http.Server
	ctx      context.Context // done when it has exited
	cancel   context.CancelFunc
}

func (p *fakeProcess) record(what string) {
	if p.ctx.Err() == nil {
		p.agent.lab.record(p.agent.name, what)
	}
}

func (p *fakeProcess) Terminate() { p.signal("SIGTERM", p.agent.exitTime) }
func (p *fakeProcess) Kill()      { p.signal("SIGKILL", p.agent.killTime) }

func (p *fakeProcess) signal(name string, survival time.Duration) {
	p.record(name)
	_ = p.listener.Close()
	go func() {
		ctxtime.Wait(p.ctx, survival)
		_ = p.server.Close()
		p.record("exit")
		p.cancel()
	}()
}

// crash ends the command. Its children live on until they are killed.
func (p *fakeProcess) crash() {
	_ = p.server.Close()
	p.onExit(1)
}

func (p *fakeProcess) Wait() error {
	<-p.ctx.Done()
	return nil
}

func (p *fakeProcess) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	w.Header().Set("Server", p.agent.server)
	what, key := req.Method, path.Base(req.URL.Path)
	if strings.HasPrefix(req.URL.Path, "/berth/") {
		var hook hookRequest
		_ = json.NewDecoder(req.Body).Decode(&hook)
		if p.agent.inspectHook != nil {
			p.agent.inspectHook(req, hook)
		}
		if p.agent.hook != nil {
			p.agent.hook(w, key, hook)
			return
		}
		what, key = key, hook.Key
		if hook.Save != nil && !*hook.Save {
			key += " unsaved"
		}
	} else if key == "/" {
		what = "health"
	} else if p.agent.serve != nil {
		p.agent.serve(w, req)
		return
	}
	status := http.StatusOK
	if p.agent.handle != nil {
		status = p.agent.handle(p.ctx, what, key)
	}
	if status == http.StatusOK && what != "health" {
		p.record(what + " " + key)
	}
	w.WriteHeader(status)
	_, _ = fmt.Fprint(w, p.agent.name, req.Header[headerIdentity])
}

// delay returns a value for labAgent.handle that makes one type of request slow.
func delay(slow string, d time.Duration) func(context.Context, string, string) int {
	return func(ctx context.Context, what, _ string) int {
		if what == slow {
			ctxtime.Wait(ctx, d)
		}
		return http.StatusOK
	}
}

// respond returns a value for labAgent.handle that sets the status of one request, such as
// "activate 42".
func respond(request string, status int) func(context.Context, string, string) int {
	return func(_ context.Context, what, key string) int {
		if what+" "+key == request {
			return status
		}
		return http.StatusOK
	}
}
