//go:build system && linux

package agent

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
)

// The rule: an agent with only the required settings is safe, or refuses to run.

// pythonCommand returns a command that runs a line of Python, which can call listen(host).
func pythonCommand(line, port string) []string {
	const prelude = `import http.server, os, sys, time
def listen(host): return http.server.HTTPServer((host, int(sys.argv[1])), http.server.BaseHTTPRequestHandler)
`
	return []string{"python3", "-c", prelude + line, port}
}

// unreservedPort returns a free port. The reservation of a lab's port rejects a listener on all interfaces.
func unreservedPort(l *agentLab) string {
	listener, err := net.Listen("tcp", ":0")
	l.Must(err)
	l.Must(listener.Close())
	return proctest.Port(listener.Addr().String())
}

func TestAgent_ChecksSockets(t *testing.T) {
	t.Parallel()
	const (
		exposed = `listen("").serve_forever()`
		workers = `s = listen("127.0.0.1"); os.fork() and os.fork() and os.wait(); s.serve_forever()`
		helpers = `s = listen("127.0.0.1"); os.fork() and os.fork() and s.serve_forever(); time.sleep(600)`
	)
	for name, test := range map[string]struct{ service, flag, refusal string }{
		"all interfaces":           {service: exposed, refusal: "or set --insecure"},
		"all interfaces, insecure": {service: exposed, flag: "--insecure"},
		"workers":                  {service: workers, refusal: "run one worker"},
		"workers, insecure":        {service: workers, flag: "--insecure", refusal: "run one worker"},
		"helpers":                  {service: helpers},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newAgentLab(t)
			l.StartServers(1)
			port := unreservedPort(l)
			service := func(string) []string { return pythonCommand(test.service, port) }
			a := l.NewAgent("a1", service, append(strings.Fields(test.flag), docRoute, "--upstream=127.0.0.1:"+port)...)
			a.Start()
			if test.refusal == "" {
				a.AwaitReady()
				return
			}
			a.AwaitOutput(test.refusal)
			l.Must(errors.Join(
				wantEqual("exit status", a.Status(), 1),
				wantEqual("messages", strings.Count(a.Log(), test.refusal), 1)))
		})
	}
}

func TestAgent_ClientCannotPoseAsAgent(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	a := l.StartAgents(1, docService, docRoute, "--pass=/login")[0]
	got := l.getDoc(a.Listen, "/login", "Berth-Route", "any;attempt=1", "X-Forwarded-For", "192.0.2.1")
	l.Must(wantEqual("X-Forwarded-For", got.Header.Get("X-Forwarded-For"), "192.0.2.1, 127.0.0.1"))
}

// Another route may create what the activate hook has loaded as missing.
func TestAgent_ReleasesKeyThatIsNotFound(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	a := l.StartAgents(1, docService, docRoute, "--hooks=/berth")[0]
	l.Must(labRequest("GET", a.Listen, "/docs/a/missing").want(404))
	l.Await("the release", func() error {
		_, err := l.Client.Lookup(t.Context(), docID("a"))
		return wantEqual("released", errors.Is(err, lookupclient.ErrNotPlaced), true)
	})
}

func TestAgent_ServiceDiesWithAgent(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1)
	a := l.StartAgents(1, nestedDocService, docRoute)[0]
	service := l.getDoc(a.Listen, "/docs/a").PID
	a.Signal(syscall.SIGKILL)
	proctest.Await(t, fmt.Sprint("process ", service, " has outlived its agent"), func() bool { return !proctest.Runs(service) })
}
