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
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/underrace"
)

// BenchmarkAgent_Requests compares the request rates of four proxies in front of one service: the
// owner's agent, a gateway in front of that, httputil.ReverseProxy, and nginx. An agent with
// --upstream-close runs a second copy of the service. Each proxy has its own process. They take
// turns, and the results are the medians of the rounds.
func BenchmarkAgent_Requests(b *testing.B) {
	l := newAgentLab(b)
	l.StartServers(1)
	owner := l.StartAgents(1, docService, docRoute)[0]
	gateway := l.NewAgent("gateway", nil, docRoute)
	gateway.Start()
	gateway.AwaitReady()
	closing := l.NewAgent("closing", docService, "--route=closing=/docs/{key}", "--upstream-close")
	closing.Start()
	closing.AwaitReady()
	plain := l.Address()
	l.Command("plain", docService("")[0], "plain-proxy", plain, owner.Upstream).Start()
	l.AwaitListener("tcp", plain)
	names := []string{"agent", "forwarded", "closing", "go", "nginx"}
	addresses := []string{owner.Listen, gateway.Listen, closing.Listen, plain, l.startNginx(owner.Upstream)}
	for _, address := range addresses {
		l.requestRate(address) // places the keys, and opens connections
	}
	results := map[string][]float64{}
	for b.Loop() {
		rates := map[string]float64{}
		for i, name := range names {
			rates[name] = l.requestRate(addresses[i])
			results[name+"-req/s"] = append(results[name+"-req/s"], rates[name])
		}
		for _, peer := range []string{"closing", "go", "nginx"} {
			results["agent/"+peer] = append(results["agent/"+peer], rates["agent"]/rates[peer])
		}
	}
	b.ReportMetric(0, "ns/op")
	for unit, values := range results {
		b.ReportMetric(slices.Sorted(slices.Values(values))[len(values)/2], unit)
	}
}

// requestRate returns the requests per second of 16 connections, each with its own key.
func (l *agentLab) requestRate(address string) float64 {
	const connections, requests = 16, 500
	var clients errgroup.Group
	begin := time.Now()
	for i := range connections {
		clients.Go(func() error {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				return err
			}
			defer func() { _ = conn.Close() }()
			request, in := fmt.Appendf(nil, "GET /docs/%d/ok HTTP/1.1\r\nHost: docs\r\nUser-Agent: bench\r\nAccept: */*\r\n\r\n", i), bufio.NewReader(conn)
			for range requests {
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
	l.Must(clients.Wait())
	return connections * requests / time.Since(begin).Seconds()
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
