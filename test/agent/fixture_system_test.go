//go:build system && linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// agentLab adds services, nginx and their clients to a lab.
type agentLab struct{ *proctest.Lab }

func newAgentLab(t testing.TB) *agentLab { return &agentLab{proctest.New(t)} }

func TestMain(m *testing.M) { os.Exit(scratch.Tests(m)) } // these tests are not about a slow disk

func wantEqual[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %v, want %v", what, got, want)
	}
	return nil
}

// startServices starts n copies of a service without agents, and returns them and their addresses.
func (l *agentLab) startServices(n int, service proctest.Service) (services []*proctest.Process, addresses []string) {
	l.T.Helper()
	for i := range n {
		addresses = append(addresses, l.Address())
		services = append(services, l.Command(fmt.Sprint("service", i+1), service(proctest.Port(addresses[i]))...).Start())
	}
	for _, address := range addresses {
		l.AwaitListener("tcp", address)
	}
	return services, addresses
}

func listenAddresses(agents []*proctest.Agent) (addresses []string) {
	for _, a := range agents {
		addresses = append(addresses, a.Listen)
	}
	return addresses
}

// startNginx starts a round-robin load balancer for HTTP and WebSockets, and returns its address.
// It tries another backend only if it cannot connect, or the request is idempotent.
func (l *agentLab) startNginx(backends ...string) string {
	l.T.Helper()
	address := l.Address()
	name := "nginx" + proctest.Port(address)
	pool := func(name string, servers []string) string {
		return fmt.Sprintf("upstream %s { server %s max_fails=0; keepalive 64; keepalive_requests 1000000; }\n", name, strings.Join(servers, " max_fails=0; server "))
	}
	pools, choices := pool("backends", backends), ""
	for i, backend := range backends {
		if others := slices.Concat(backends[:i], backends[i+1:]); len(others) > 0 {
			pools += pool(fmt.Sprint("without", i), others)
			choices += fmt.Sprintf("if (-f %q) { proxy_pass http://without%d; }\n", l.unreadyPath(backend), i)
		}
	}
	l.Must(os.WriteFile(l.Path(name+".conf"), fmt.Appendf(nil, `
daemon off; master_process off; pid %[1]s.pid; error_log stderr;
events { worker_connections 16000; }
http {
	access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
	keepalive_requests 1000000;
	map $http_upgrade $hop { default upgrade; "" ""; }
	%[3]s
	server {
		listen %[2]s;
		location / {
			%[4]s
			proxy_pass http://backends; proxy_http_version 1.1; proxy_read_timeout 1h;
			proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $hop;
		}
	}
}`, name, address, pools, choices), 0o644))
	l.Command(name, "nginx", "-e", "stderr", "-p", l.Dir, "-c", l.Path(name+".conf")).Start()
	l.AwaitListener("tcp", address)
	return address
}

// unreadyPath returns the file that makes nginx skip a backend, as a failed readiness check would.
// Only one such file may exist at a time.
func (l *agentLab) unreadyPath(backend string) string { return l.Path(backend + ".unready") }

// owner places an identity if necessary, and returns its owner and the other agents.
func (l *agentLab) owner(agents []*proctest.Agent, id placement.Identity) (owner *proctest.Agent, others []*proctest.Agent) {
	l.T.Helper()
	l.Await("an owner of "+id.String(), func() error {
		p, _, err := l.Client.Place(context.Background(), id)
		i := slices.IndexFunc(agents, func(a *proctest.Agent) bool { return a.Name == string(p.Member) })
		if i < 0 {
			return errors.Join(err, fmt.Errorf("the owner is %q", p.Member))
		}
		owner, others = agents[i], slices.Delete(slices.Clone(agents), i, i+1)
		return nil
	})
	return owner, others
}

// move moves an identity to an agent, and returns how long that took.
func (l *agentLab) move(id placement.Identity, to *proctest.Agent) time.Duration {
	l.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), proctest.Timeout)
	defer cancel()
	begin := time.Now()
	p, err := l.Client.Move(ctx, lookupclient.MoveRequest{Identity: id, To: placement.MemberID(to.Name)})
	l.Must(errors.Join(err, wantEqual("owner after the move", string(p.Member), to.Name)))
	return time.Since(begin)
}

// labResponse is an HTTP response. Its status is 0 if there was none.
type labResponse struct {
	status int
	body   string
}

func (r labResponse) want(status int) error {
	return wantEqual(fmt.Sprintf("status of the response %.300q", r.body), r.status, status)
}

var labClient = &http.Client{Timeout: proctest.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}

// labRequest sends a request on a new connection. header alternates names and values.
func labRequest(method, address, path string, header ...string) labResponse {
	req, err := http.NewRequest(method, "http://"+address+path, nil)
	if err != nil {
		return labResponse{body: err.Error()}
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Add(header[i], header[i+1])
	}
	return labDo(req)
}

func labDo(req *http.Request) labResponse {
	resp, err := labClient.Do(req)
	if err != nil {
		return labResponse{body: err.Error()}
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return labResponse{body: err.Error()}
	}
	return labResponse{resp.StatusCode, string(body)}
}
