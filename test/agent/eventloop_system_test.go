//go:build system && linux

package agent

import (
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// eventLoops respond with the port from which the agent has connected.
var eventLoops = map[string]proctest.Service{
	"Node.js": func(port string) []string {
		return []string{"node", proctest.RepoPath(servicesDir + "eventloop/server.js"), port}
	},
	"uvicorn": func(port string) []string {
		return []string{
			"/usr/bin/python3", "-B", "-m", "uvicorn", "--app-dir", proctest.RepoPath(servicesDir + "eventloop"), "blocking:app",
			"--port", port, "--loop=asyncio", "--lifespan=off", "--no-proxy-headers", "--log-level=warning",
		}
	},
}

// BenchmarkAgent_BusyEventLoop counts the connections to real event loops. One for each caller is enough.
//
// It needs an idle machine: an event loop that waits for CPU time looks like a service without a free
// thread, for which the agent must close connections. The tests of connpool check the rule in virtual time.
func BenchmarkAgent_BusyEventLoop(b *testing.B) {
	const callers, requestsOfCaller = 32, 60
	for name, service := range eventLoops {
		b.Run(name, func(b *testing.B) {
			l := newAgentLab(b)
			l.StartServers(1)
			a := l.StartAgents(1, service, docRoute)[0]
			connections := 0
			for b.Loop() {
				connections += countResponses(b, "http://"+a.Listen+"/docs/a", callers, requestsOfCaller)
			}
			b.ReportMetric(float64(connections)/float64(b.N*callers), "connections/caller")
		})
	}
}

// countResponses runs closed loops of GET requests, and returns how many different bodies they got.
func countResponses(t testing.TB, url string, callers, requestsOfCaller int) int {
	client := &http.Client{Timeout: proctest.Timeout, Transport: &http.Transport{MaxIdleConnsPerHost: callers}}
	defer client.CloseIdleConnections()
	var mu sync.Mutex
	bodies := map[string]bool{}
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for range requestsOfCaller {
				time.Sleep(rand.N(30 * time.Millisecond)) // so the number of running requests varies
				resp, err := client.Get(url)
				if err != nil {
					t.Error(err)
					return
				}
				body, err := io.ReadAll(resp.Body)
				_ = resp.Body.Close()
				if err != nil || resp.StatusCode != http.StatusOK {
					t.Errorf("got %s and %v, want status 200", resp.Status, err)
					return
				}
				mu.Lock()
				bodies[string(body)] = true
				mu.Unlock()
			}
		})
	}
	group.Wait()
	return len(bodies)
}
