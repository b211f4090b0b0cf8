package proctest

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Daemon is a process with /readyz and /metrics. Its methods use HTTP without TLS.
type Daemon struct {
	*Process
	Admin string // the HTTP address
}

var adminClient = &http.Client{Timeout: Timeout, Transport: &http.Transport{DisableKeepAlives: true}}

func (d *Daemon) get(path string) (string, error) {
	resp, err := adminClient.Get("http://" + d.Admin + path)
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s of %s: %s", path, d.Name, resp.Status)
	}
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

// AwaitReady waits until /readyz succeeds.
func (d *Daemon) AwaitReady() {
	d.lab.T.Helper()
	d.await("become ready", func() bool { _, err := d.get("/readyz"); return err == nil })
}

// Metric returns the value of a series, such as `name{label="value"}`, or 0 if there is none.
func (d *Daemon) Metric(series string) float64 {
	d.lab.T.Helper()
	body, err := d.get("/metrics")
	d.lab.Must(err)
	_, rest, _ := strings.Cut(body, "\n"+series+" ")
	text, _, _ := strings.Cut(rest, "\n")
	value, _ := strconv.ParseFloat(text, 64)
	return value
}

// Server is a berth serve.
type Server struct {
	Daemon
	Raft, GRPC string
}

// NewServers prepares a cluster of n servers, s1 to sN, and sets [Lab.Servers].
func (l *Lab) NewServers(n int, flags ...string) (servers []*Server) {
	l.T.Helper()
	var raft []string
	for range n {
		raft = append(raft, l.Address())
	}
	for i := range n {
		name := fmt.Sprint("s", i+1)
		s := child.Server{Name: name, DataDir: l.Path(name), Raft: raft[i], GRPC: l.Address(), HTTP: l.Address()}
		if n > 1 {
			s.Join, s.Expect = raft, n
		}
		l.Servers = append(l.Servers, s.GRPC)
		servers = append(servers, &Server{Daemon{l.Berth(name, s.Args(flags...)...), s.HTTP}, s.Raft, s.GRPC})
	}
	return servers
}

// StartServers starts the servers of [Lab.NewServers] without waiting for them, and sets [Lab.Client].
func (l *Lab) StartServers(n int, flags ...string) []*Server {
	l.T.Helper()
	servers := l.NewServers(n, flags...)
	for _, s := range servers {
		s.Start()
	}
	client, err := lookupclient.Open(lookupclient.Config{Servers: l.Servers, TLS: l.TLS, Timeout: Timeout})
	l.Must(err)
	l.T.Cleanup(func() { _ = client.Close() })
	l.Client = client
	return servers
}

// IssueForAll issues one certificate for servers on loopback, members and clients. It sets [Lab.TLS], and
// returns the flags.
func (l *Lab) IssueForAll() []string {
	l.T.Helper()
	ca, _, err := mtls.OpenAuthority(l.Path("certs"))
	l.Must(err)
	l.TLS, err = ca.IssueProfile("all", 24*time.Hour, mtls.Profile{Role: role.Server, Hosts: []string{"127.0.0.1"}})
	l.Must(err)
	return []string{"--tls-cert", l.TLS.Cert, "--tls-key", l.TLS.Key, "--tls-ca", l.TLS.CA}
}

// Leader returns the server that leads.
func (l *Lab) Leader(servers []*Server) *Server {
	l.T.Helper()
	list, err := apiv1.NewMembersClient(l.Client.Conn()).ListMembers(l.T.Context(), &apiv1.ListMembersRequest{})
	l.Must(err)
	return servers[slices.IndexFunc(servers, func(s *Server) bool { return s.Name == list.Read.ServedBy })]
}

// Run runs a command of berth against the servers, and returns its output. It must succeed.
func (l *Lab) Run(args ...string) string {
	l.T.Helper()
	p := l.Berth("run", slices.Concat(args, []string{"--server", strings.Join(l.Servers, ",")})...)
	var out strings.Builder
	p.Cmd.Stdout, p.Cmd.Stderr = &out, &out
	if status := p.Start().Status(); status != 0 {
		l.T.Fatalf("berth %q: got status %d, want 0:\n%s", args, status, &out)
	}
	return out.String()
}

// Service returns the command of a service that listens on port.
type Service func(port string) []string

// Agent is a berth agent.
type Agent struct {
	Daemon
	Listen, Upstream string
}

// NewAgent prepares an agent of the lab's servers. If service is nil, it is a gateway.
func (l *Lab) NewAgent(name string, service Service, flags ...string) *Agent {
	l.T.Helper()
	a := &Agent{Daemon: Daemon{Admin: l.Address()}, Listen: l.Address(), Upstream: l.Address()}
	args := []string{
		"agent", "--name", name, "--server", strings.Join(l.Servers, ","),
		"--listen", a.Listen, "--admin-listen", a.Admin, "--shutdown-delay=0",
	}
	if service != nil {
		flags = slices.Concat([]string{"--upstream", a.Upstream}, flags, []string{"--"}, service(Port(a.Upstream)))
	}
	a.Process = l.Berth(name, append(args, flags...)...)
	return a
}

// StartAgents starts n agents, a1 to aN, and waits until they have joined.
func (l *Lab) StartAgents(n int, service Service, flags ...string) (agents []*Agent) {
	l.T.Helper()
	for i := range n {
		agents = append(agents, l.NewAgent(fmt.Sprint("a", i+1), service, flags...))
		agents[i].Start()
	}
	for _, a := range agents {
		a.AwaitReady()
	}
	return agents
}

// Restarts returns how often the agent has restarted its service for a reason.
func (a *Agent) Restarts(reason string) float64 {
	return a.Metric(`berth_agent_restarts_total{reason="` + reason + `"}`)
}

// ServicePID returns the ID of the agent's command, which is the only child of its guard.
func (a *Agent) ServicePID() int {
	a.lab.T.Helper()
	return a.childOf(a.childOf(a.PID()))
}

func (a *Agent) childOf(parent int) int {
	a.lab.T.Helper()
	for _, pid := range a.lab.Running() {
		if stat, err := Stat(pid); err == nil && stat.PPID == parent {
			return pid
		}
	}
	a.lab.T.Fatalf("process %d of %s has no child", parent, a.Name)
	return 0
}
