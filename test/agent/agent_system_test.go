//go:build system && linux

package agent

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/peertls"
)

func TestAgent_Routing(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	l.Must(os.WriteFile(l.Path("agent.yaml"), []byte("route: ['doc=/ws?doc={key}', 'doc=/api X-Doc:{key}', 'doc=/docs/{key}']\n"), 0o644))
	agents := l.StartAgents(2, docService, "--config=agent.yaml", "--hooks=/berth", "--pass=/static", "--response-timeout=2s")
	gateway := l.NewAgent("gateway", nil, "--config=agent.yaml")
	gateway.Start()
	gateway.AwaitReady()
	entries := append(listenAddresses(agents), gateway.Listen)

	for _, address := range entries {
		for path, want := range map[string]int{"/docs/": 400, "/ws": 400, "/ws?doc=a&doc=b": 400, "/api": 400, "/docs/%00": 400, "/other": 404, "/berth/activate": 404} {
			if err := labRequest("POST", address, path).want(want); err != nil {
				t.Errorf("%s: %v", path, err)
			}
		}
	}
	l.Must(wantEqual("events after invalid requests", l.Read("events.log"), ""))

	first := l.getDoc(entries[0], "/docs/a%20b")
	p, err := l.Client.Lookup(t.Context(), docID("a b"))
	l.Must(err)
	forged := []string{"X-Doc", "a b", "Berth-Epoch", "1", "Berth_Epoch", "2", "Berth-Identity", "doc/x", "Connection", "Berth-Epoch, Upgrade", "Upgrade", "h2c", "X-Forwarded-For", "192.0.2.1"}
	for _, address := range entries {
		for _, path := range []string{"/docs/a%20b/edit?x=1;y", "/ws?doc=a+b", "/api/items"} {
			got := l.getDoc(address, path, forged...)
			h := got.Header
			l.Must(errors.Join(wantEqual("process", got.PID, first.PID), wantEqual("URI", got.URI, path), wantEqual("headers",
				fmt.Sprint(h["Berth-Identity"], h["Berth-Epoch"], h["Berth_epoch"], h["Berth-Route"], h["Upgrade"], h["X-Forwarded-For"]),
				fmt.Sprintf("[doc/a%%20b] [%d] [] [] [] [192.0.2.1, 127.0.0.1]", p.Epoch))))
		}
		sent := bytes.Repeat([]byte(rand.Text()), 10_000)
		socket, got := l.openSocket(address, "socket"), make([]byte, len(sent))
		go func() { _, _ = socket.Write(sent) }()
		if _, err := io.ReadFull(socket, got); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("the echo of a large message differs, with error %v", err)
		}
	}

	one, two := l.getDoc(entries[0], "/static/x", forged...), l.getDoc(entries[1], "/static/x")
	if one.PID == two.PID || one.Header["Berth-Epoch"] != nil {
		t.Errorf("--pass: got %+v and %+v, want two processes and no epoch", one, two)
	}
	l.Must(labRequest("GET", gateway.Listen, "/docs/slow/sleep/1m").want(504))
	l.Must(wantEqual("errors with status 400", gateway.Metric(`berth_agent_errors_total{status="400"}`), 5))
}

// A move or a shutdown waits for requests and then for the hook, and ends event streams.
func TestAgent_GracefulStop(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	agents := l.StartAgents(2, nestedDocService, docRoute, "--hooks=/berth", "--stop-timeout=5m")
	owner, others := l.owner(agents, docID("a"))
	l.awaitDocEvents("a", "activate start")
	begin := func(path string) io.Reader {
		resp, err := labClient.Get("http://" + others[0].Listen + path)
		l.Must(err)
		t.Cleanup(func() { _ = resp.Body.Close() })
		_, err = bufio.NewReader(resp.Body).ReadString('\n') // arrives before the response ends
		l.Must(err)
		return resp.Body
	}
	begin("/docs/a/sleep/1h?type=text/event-stream")
	request := begin("/docs/a/sleep/2s?type=text/plain")
	owner.Signal(syscall.SIGTERM)
	_, err := io.ReadAll(request)
	l.Must(errors.Join(err, wantEqual("exit status", owner.Status(), 0)))
	events := l.awaitDocEvents("a", "activate start finished deactivate sigterm")
	if e := events[3]; !e.Save || e.Epoch != events[0].Epoch || proctest.Runs(e.PID) {
		t.Errorf("got %+v and a live service: %t; want save, epoch %s and no service", e, proctest.Runs(e.PID), events[0].Epoch)
	}
	if _, err := l.Client.Lookup(t.Context(), docID("a")); !errors.Is(err, lookupclient.ErrNotPlaced) {
		t.Errorf("lookup after the shutdown: got %v, want ErrNotPlaced", err)
	}
}

// A shutdown also waits for the requests that have no key.
func TestAgent_GracefulStopOfPass(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{
		"no linger": {"--stop-timeout=5m"},
		"linger":    {"--stop-timeout=100ms", "--linger=5m"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newAgentLab(t)
			l.StartServers(1)
			a := l.StartAgents(1, docService, append(flags, "--route=room=/rooms/{key}", "--pass=/docs")...)[0]
			resp, err := labClient.Get("http://" + a.Listen + "/docs/a/sleep/2s?type=text/plain")
			l.Must(err)
			defer func() { _ = resp.Body.Close() }()
			a.Signal(syscall.SIGTERM)
			_, err = io.ReadAll(resp.Body)
			l.Must(errors.Join(err, wantEqual("exit status", a.Status(), 0)))
		})
	}
}

func TestAgent_HangingPassDoesNotBlockStop(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	a := l.StartAgents(1, docService, "--route=room=/rooms/{key}", "--pass=/docs", "--linger=200ms", "--stop-timeout=200ms")[0]
	l.openSocket(a.Listen, "a")
	a.Signal(syscall.SIGTERM)
	l.Must(wantEqual("exit status", a.Status(), 0))
}

// The service gets SIGTERM from its wrapper, or else from the agent, but not from both.
func TestAgent_TerminatesThroughWrapper(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ script, stopTimeout string }{
		"passes it on": {`"$@" & trap 'sleep 0.5; cp events.log early.log; kill $!' TERM; wait; wait`, "5m"},
		"exits":        {`"$@" & wait`, "5m"},
		"ignores it":   {`trap : TERM; "$@"; true`, "8s"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newAgentLab(t)
			l.StartServers(1)
			a := l.StartAgents(1, func(port string) []string {
				return append([]string{"sh", "-c", test.script, "sh"}, docService(port)...)
			}, docRoute, "--stop-timeout="+test.stopTimeout)[0]
			a.Signal(syscall.SIGTERM)
			l.Must(wantEqual("exit status", a.Status(), 0))
			l.Must(wantEqual("events before the wrapper passed the signal on", l.Read("early.log"), ""))
			l.awaitDocEvents("", "sigterm")
		})
	}
}

func TestAgent_IdleTimeout(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	a := l.StartAgents(1, docService, docRoute, "--hooks=/berth", "--idle-timeout=1s")[0]
	socket := l.openSocket(a.Listen, "open")
	l.getDoc(a.Listen, "/docs/idle")
	l.awaitDocEvents("idle", "activate start deactivate")
	l.awaitDocEvents("open", "activate start")
	l.Must(socket.Close())
	l.awaitDocEvents("open", "activate start deactivate")
}

func TestAgent_HookFailures(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	agents := l.StartAgents(2, nestedDocService, docRoute, "--hooks=/berth", "--hook-timeout=1s", "--stop-timeout=2s")

	l.Must(labRequest("GET", agents[0].Listen, "/docs/refuse-activate").want(503))
	events := l.awaitDocEvents("refuse-activate", "activate activate")
	if events[0].PID == events[1].PID {
		t.Error("got two activations in one process, want the next member")
	}
	l.Must(labRequest("GET", agents[0].Listen, "/docs/hang-activate").want(503))
	l.Must(wantEqual("save after a timeout", l.awaitDocEvents("hang-activate", "activate deactivate activate deactivate")[1].Save, false))
	_, _, _ = l.Client.Place(t.Context(), docID("refuse-start")) // the placement may end first
	l.awaitDocEvents("refuse-start", "activate start deactivate")

	for _, key := range []string{"refuse-deactivate", "hang-deactivate"} {
		owner, others := l.owner(agents, docID(key))
		l.awaitDocEvents(key, "activate start")
		before := owner.Restarts("hook_failed")
		l.move(docID(key), others[0])
		var events []docEvent
		l.Await("the next start of "+key, func() error {
			var names string
			events, names = l.docEvents(key)
			withoutRetries := slices.Compact(strings.Fields(names))
			return wantEqual("events", strings.Join(withoutRetries, " "), "activate start deactivate activate start")
		})
		l.Must(wantEqual(key+": live previous owners", events[len(events)-1].Rivals, 0))
		l.Await("a restart", func() error { return wantEqual("restarts", owner.Restarts("hook_failed"), before+1) })
		owner.AwaitReady()
	}
}

// The lease is long, so only the agent's declaration can free the key in time.
func TestAgent_Restart(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1, "--member-ttl=2m")
	socket := func(string) []string { return nestedDocService("service.sock") }
	a := l.StartAgents(1, socket, docRoute, "--upstream=unix:service.sock", "--health-interval=1s")[0]
	for reason, sig := range map[string]syscall.Signal{"exited": syscall.SIGKILL, "unhealthy": syscall.SIGSTOP} {
		before := l.getDoc(a.Listen, "/docs/"+reason)
		l.Must(syscall.Kill(before.PID, sig))
		l.Await("a restart", func() error { return wantEqual(reason, a.Restarts(reason), 1) })
		l.Await("a new owner", func() error { return labRequest("GET", a.Listen, "/docs/"+reason).want(200) })
		if after := l.getDoc(a.Listen, "/docs/"+reason); proctest.Runs(before.PID) || after.Header.Get("Berth-Epoch") == before.Header.Get("Berth-Epoch") {
			t.Errorf("%s: got %+v after %+v, want a new epoch, and the old process dead", reason, after, before)
		}
	}
}

func TestAgent_StartFailures(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.Servers = []string{l.Address()}
	taken, err := net.Listen("tcp", l.Address())
	l.Must(err)
	defer func() { _ = taken.Close() }()
	for i, c := range []struct {
		script, flag string
		status       int
		want         string
	}{
		{"exit 7", "--start-timeout=1m", 1, "exited with status 7 before it was ready"},
		{"sleep 600 & wait", "--start-timeout=200ms", 1, "within --start-timeout 200ms"},
		{"echo started", "--upstream=" + taken.Addr().String(), 1, "another process already listens"},
		{"echo started", "--listen=" + taken.Addr().String(), 1, "--listen: "},
		{"echo started", "--check", 0, "is valid"},
		{"echo started", "--route=note=/docs/{key}", 2, "invalid --route"},
	} {
		a := l.NewAgent(fmt.Sprint("a", i), func(string) []string { return []string{"sh", "-c", c.script} }, docRoute, c.flag)
		status := a.Start().Status()
		if log, left := a.Log(), l.Running(); status != c.status || !strings.Contains(log, c.want) || strings.Contains(log, "started\n") || len(left) > 0 {
			t.Errorf("%s: got status %d, processes %v and %q; want status %d, no process and %q", c.flag, status, left, log, c.status, c.want)
		}
	}
}

func TestAgent_ChecksCertificate(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	ca, _, err := mtls.OpenAuthority(l.Path("certs"))
	l.Must(err)
	service := []string{"--name=a1", "--upstream=" + l.Address(), "--", "true"}
	for i, c := range []struct {
		profile mtls.Profile
		args    []string
		status  int
		want    string
	}{
		{mtls.Profile{Role: role.Member}, service, 0, "is valid"},
		{mtls.Profile{Role: role.Member, Kinds: []string{"doc", "note"}}, service, 0, "is valid"},
		{mtls.Profile{Role: role.Member, Kinds: []string{"note"}}, service, 2, "--kinds doc,note"},
		{mtls.Profile{Role: role.Client}, service, 2, "--role member"},
		{mtls.Profile{Role: role.Client}, nil, 0, "is valid"},
		{mtls.Profile{Role: role.Client, Kinds: []string{"note"}}, nil, 0, "is valid"},
		{mtls.Profile{Role: role.Reader}, nil, 2, "--role client"},
	} {
		files, err := ca.IssueProfile(fmt.Sprint("c", i), time.Hour, c.profile)
		l.Must(err)
		args := []string{
			"agent", "--check", docRoute, "--server=" + l.Address(),
			"--tls-cert=" + files.Cert, "--tls-key=" + files.Key, "--tls-ca=" + files.CA,
		}
		if got, status := l.Output(append(args, c.args...)...); status != c.status || !strings.Contains(got, c.want) {
			t.Errorf("%+v: got status %d and %q, want %d and %q", c.profile, status, got, c.status, c.want)
		}
	}
}

func TestAgent_ConnectionLimit(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	a := l.StartAgents(1, docService, docRoute, "--max-connections=2")[0]
	l.owner([]*proctest.Agent{a}, docID("a")) // otherwise the agent forwards the first request to itself
	l.openSocket(a.Listen, "a")
	socket := l.openSocket(a.Listen, "a")
	l.Must(wantEqual("response", labRequest("GET", a.Listen, "/docs/a"), labResponse{503, "berth agent: too many connections\n"}))
	l.Must(socket.Close())
	l.Await("a free connection", func() error { return labRequest("GET", a.Listen, "/docs/a").want(200) })
}

func TestAgent_TLS(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1, l.issue("s1", "--host=127.0.0.1")...)
	const create = "--create=doc=POST /docs/new json:PID={key}"
	peer := l.Address()
	a := l.StartAgents(1, docService, slices.Concat(l.issue("docs", "--role=member", "--kinds=doc"), []string{docRoute, create, "--peer-listen", peer})...)[0]
	gateway := l.NewAgent("gateway", nil, append(l.issue("gateway", "--role=client"), docRoute, create)...)
	gateway.Start()
	gateway.AwaitReady()

	l.getDoc(gateway.Listen, "/docs/a")
	l.openSocket(gateway.Listen, "a")
	l.getDoc(a.Listen, "/docs/a", "Berth-Route", "doc/a;epoch=1;attempt=x") // not rejected, so it was dropped
	p, err := l.Client.Lookup(context.Background(), docID("a"))
	l.Must(errors.Join(err, wantEqual("address", p.Address, peer)))
	if resp := labRequest("GET", peer, "/docs/a"); resp.status == http.StatusOK {
		t.Error("the port for agents served plain HTTP")
	}

	l.Must(labRequest("POST", gateway.Listen, "/docs/new").want(200)) // the role member suffices
	l.Must(wantEqual("created keys", a.Metric(`berth_agent_created_keys_total{result="placed"}`), 1))

	for flags, want := range map[string]int{"--role=client --kinds=": 200, "--role=reader --kinds=": 403, "--role=client --kinds=cart": 403} {
		l.issue("caller", strings.Fields(flags)...)
		trust, err := peertls.Open(peertls.Config{TLS: l.TLS})
		l.Must(err)
		resp, err := (&http.Client{Transport: trust.Transport()}).Get("https://" + peer + "/docs/a")
		l.Must(err)
		l.Must(errors.Join(resp.Body.Close(), wantEqual("status with "+flags, resp.StatusCode, want)))
	}
}
