//go:build system && linux

package agent

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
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

// A busy event loop is slow to accept a connection, but gains nothing if the agent closes another.
func TestAgent_KeepsConnectionsToBusyEventLoop(t *testing.T) {
	t.Parallel()
	const callers, requestsOfCaller = 32, 60
	for name, service := range eventLoops {
		t.Run(name, func(t *testing.T) {
			l := newAgentLab(t)
			l.StartServers(1, "--member-ttl=5m")
			a := l.NewAgent("a1", service, docRoute)
			startWithPriority(t, a)
			url := "http://" + a.Listen + "/docs/a"

			// One for each caller is enough. The rest, and the further rounds, allow for a busy machine.
			const want = 6 * callers
			for range 3 {
				got := countResponses(t, url, callers, requestsOfCaller)
				t.Logf("%d connections for %d requests", got, callers*requestsOfCaller)
				if got > 1 && got <= want {
					return
				}
			}
			t.Errorf("no round had 2 to %d connections", want)
		})
	}
}

// startWithPriority gives an agent and its service the CPU before other tests. Otherwise those can stretch
// a request's 1 ms until the event loop looks like a service that has no free thread.
func startWithPriority(t *testing.T, a *proctest.Agent) {
	nice, err := exec.LookPath("nice")
	if err != nil {
		t.Fatal(err)
	}
	a.Cmd.Args = append([]string{nice, "-n", "-20", a.Cmd.Path}, a.Cmd.Args[1:]...)
	a.Cmd.Path = nice
	// Linux may first share the CPU among sessions, and a nice value then counts only within its own.
	a.Cmd.SysProcAttr.Setsid, a.Cmd.SysProcAttr.Setpgid = true, false
	a.Start()
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", a.Cmd.Process.Pid), []byte("-20"), 0) // fails if it does not
	a.AwaitReady()
}

// countResponses runs closed loops of GET requests, and returns how many different bodies they got.
func countResponses(t *testing.T, url string, callers, requestsOfCaller int) int {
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
