//go:build system && linux

package agent

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/underrace"
)

// startProxies starts an agent, a gateway in front of it, and httputil.ReverseProxy and nginx in front
// of its service. An agent with --upstream-close and one of a release run further copies of the
// service. Each proxy has its own process.
func startProxies(b *testing.B) (l *agentLab, addresses map[string]string, agents map[string]*proctest.Agent) {
	l = newAgentLab(b)
	l.StartServers(1)
	agents = map[string]*proctest.Agent{
		"agent":     l.NewAgent("agent", docService, docRoute),
		"forwarded": l.NewAgent("gateway", nil, docRoute),
		"closing":   l.NewAgent("closing", docService, "--route=closing=/docs/{key}", "--upstream-close"),
	}
	agents["tls-owner"], agents["forwarded-tls"] = newTLSPair(b)
	l.Binary = l.buildRelease()
	agents["release"] = l.NewAgent("release", docService, "--route=release=/docs/{key}")
	addresses = map[string]string{"go": l.Address()}
	for name, a := range agents {
		a.Start()
		a.AwaitReady()
		addresses[name] = a.Listen
	}
	delete(addresses, "tls-owner") // it is only there for its gateway
	l.Command("plain", docService("")[0], "plain-proxy", addresses["go"], agents["agent"].Upstream).Start()
	l.AwaitListener("tcp", addresses["go"])
	addresses["nginx"] = l.startNginx(agents["agent"].Upstream)
	for _, address := range addresses {
		l.Must(sendRequests(address, "GET", 16, 500, 0)) // places the keys
	}
	return l, addresses, agents
}

// newTLSPair starts a second cluster, which has TLS, and prepares an agent and a gateway for it.
func newTLSPair(b *testing.B) (owner, gateway *proctest.Agent) {
	l := newAgentLab(b)
	certificate := l.IssueForAll()
	l.StartServers(1, certificate...)
	owner = l.NewAgent("agent", docService, append([]string{docRoute, "--peer-listen", l.Address()}, certificate...)...)
	return owner, l.NewAgent("gateway", nil, append([]string{docRoute}, certificate...)...)
}

// buildRelease returns the path of the last release's binary.
func (l *agentLab) buildRelease() string {
	build := exec.Command(".ci/scripts/build-earlier", l.Path("release"))
	build.Dir = proctest.RepoPath(".")
	if log, err := build.CombinedOutput(); err != nil {
		l.T.Fatalf("build the last release: %v\n%s", err, log)
	}
	return l.Path("release/berth")
}

// BenchmarkAgent_Requests compares the proxies' request rates. They take turns, and the results are the
// medians of the rounds. It then compares the agents' CPU time at 20 requests a second.
func BenchmarkAgent_Requests(b *testing.B) {
	l, addresses, agents := startProxies(b)
	for _, method := range []string{"GET", "POST"} {
		b.Run(method, func(b *testing.B) { compareRates(b, l, method, addresses) })
		b.Run(method+"-20-a-second", func(b *testing.B) { compareCPU(b, l, method, agents["agent"], agents["release"]) })
	}
}

func compareRates(b *testing.B, l *agentLab, method string, addresses map[string]string) {
	const connections, requests = 16, 500
	results := map[string][]float64{}
	for b.Loop() {
		rates := map[string]float64{}
		for name, address := range addresses {
			begin := time.Now()
			l.Must(sendRequests(address, method, connections, requests, 0))
			rates[name] = connections * requests / time.Since(begin).Seconds()
			results[name+"-req/s"] = append(results[name+"-req/s"], rates[name])
		}
		for _, peer := range []string{"release", "closing", "go", "nginx"} {
			results["agent/"+peer] = append(results["agent/"+peer], rates["agent"]/rates[peer])
		}
		results["tls/forwarded"] = append(results["tls/forwarded"], rates["forwarded-tls"]/rates["forwarded"])
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range results {
		b.ReportMetric(slices.Sorted(slices.Values(values))[len(values)/2], unit)
	}
}

// compareCPU includes what an agent spends on its lease and its health checks.
func compareCPU(b *testing.B, l *agentLab, method string, agents ...*proctest.Agent) {
	const requests, cpu = 60, "process_cpu_seconds_total"
	for _, a := range agents {
		before := a.Metric(cpu)
		defer func() { b.ReportMetric((a.Metric(cpu)-before)*1e6/float64(b.N*requests), a.Name+"-cpu-µs/req") }()
	}
	for b.Loop() {
		var clients errgroup.Group
		for _, a := range agents {
			clients.Go(func() error { return sendRequests(a.Listen, method, 1, requests, time.Second/20) })
		}
		l.Must(clients.Wait())
	}
	b.ReportMetric(0, "ns/op")
}

// sendRequests sends requests on each connection, which has its own key. A POST has 100 bytes.
func sendRequests(address, method string, connections, requests int, gap time.Duration) error {
	rest := "\r\n"
	if method == "POST" {
		rest = "Content-Length: 100\r\n\r\n" + strings.Repeat("x", 100)
	}
	var clients errgroup.Group
	for i := range connections {
		clients.Go(func() error {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				return err
			}
			defer func() { _ = conn.Close() }()
			request, in := fmt.Appendf(nil, "%s /docs/%d/ok HTTP/1.1\r\nHost: docs\r\nUser-Agent: bench\r\nAccept: */*\r\n%s", method, i, rest), bufio.NewReader(conn)
			for range requests {
				time.Sleep(gap)
				_, _ = conn.Write(request) // the read fails too
				resp, err := http.ReadResponse(in, nil)
				if err != nil {
					return err
				}
				if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "ok" {
					return errors.Join(err, fmt.Errorf("got %s %q, want ok", resp.Status, body))
				}
			}
			return nil
		})
	}
	return clients.Wait()
}

// BenchmarkAgent_IdleSockets reports the resident memory that each of 5,000 idle WebSockets adds to
// the owner's agent, and to a gateway. The sockets have 500 keys.
func BenchmarkAgent_IdleSockets(b *testing.B) {
	for b.Loop() {
		owner, gateway := idleSocketKiB(b, 5000)
		b.ReportMetric(owner, "owner-KiB/socket")
		b.ReportMetric(gateway, "gateway-KiB/socket")
		b.ReportMetric(0, "ns/op")
	}
}

func TestAgent_IdleSocketMemory(t *testing.T) {
	t.Parallel()
	if owner, gateway := idleSocketKiB(t, 500); max(owner, gateway) > 100 && !underrace.On {
		t.Errorf("an idle socket takes %.0f KiB in the owner and %.0f KiB in a gateway, want at most 100", owner, gateway)
	}
}

func idleSocketKiB(t testing.TB, sockets int) (ownerKiB, gatewayKiB float64) {
	l := newAgentLab(t)
	l.StartServers(1)
	owner := l.StartAgents(1, docService, docRoute)[0]
	gateway := l.NewAgent("gateway", nil, docRoute)
	gateway.Start()
	gateway.AwaitReady()
	residentKiB := func(a *proctest.Agent) (kib float64) {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", a.PID()))
		_, value, _ := strings.Cut(string(status), "RssAnon:")
		_, scanErr := fmt.Sscan(value, &kib)
		l.Must(errors.Join(err, scanErr))
		return kib
	}
	ownerKiB, gatewayKiB = residentKiB(owner), residentKiB(gateway)
	for i := range sockets {
		l.openSocket(gateway.Listen, fmt.Sprint(i/10))
	}
	return (residentKiB(owner) - ownerKiB) / float64(sockets), (residentKiB(gateway) - gatewayKiB) / float64(sockets)
}
