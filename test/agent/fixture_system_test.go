//go:build system && linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/freeport"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// agentWait bounds each wait in the tests of berth agent.
const agentWait = time.Minute

// agentLab runs servers, agents, services and nginx as processes on loopback. At the end of the test
// it kills them and their descendants, and prints their logs if the test has failed.
type agentLab struct {
	t    testing.TB
	dir  string
	mark string // in the environment of all its processes

	servers []string // gRPC addresses
	client  *lookupclient.Client
	tls     lookupclient.TLSFiles // of client; set it before startServers
}

func newAgentLab(t testing.TB) *agentLab {
	l := &agentLab{t: t, dir: t.TempDir(), mark: "AGENT_LAB=" + rand.Text()}
	t.Cleanup(func() {
		l.await("the end of all processes", func() error {
			pids := marked(l.mark)
			for _, pid := range pids {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
			return wantEqual("processes", len(pids), 0)
		})
		if logs, _ := filepath.Glob(l.path("*.log")); t.Failed() {
			for _, name := range logs {
				text := l.read(filepath.Base(name))
				t.Logf("%s:\n%s", filepath.Base(name), text[max(0, len(text)-4000):])
			}
		}
	})
	return l
}

func (l *agentLab) path(name string) string { return filepath.Join(l.dir, name) }

func (l *agentLab) read(name string) string {
	b, _ := os.ReadFile(l.path(name)) // it may not exist yet
	return string(b)
}

func (l *agentLab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// await waits until check returns nil.
func (l *agentLab) await(what string, check func() error) {
	l.t.Helper()
	for deadline := time.Now().Add(agentWait); ; time.Sleep(25 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		} else if time.Now().After(deadline) {
			l.t.Fatalf("waited %v for %s: %v", agentWait, what, err)
		}
	}
}

func (l *agentLab) awaitListener(network, address string) {
	l.t.Helper()
	l.await(address, func() error {
		conn, err := net.Dial(network, address)
		if err == nil {
			_ = conn.Close()
		}
		return err
	})
}

func wantEqual[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %v, want %v", what, got, want)
	}
	return nil
}

// labProcess is a process of an agentLab. Its output is in NAME.log.
type labProcess struct {
	*exec.Cmd
	lab    *agentLab
	name   string
	exited chan struct{}
}

// command prepares a process.
func (l *agentLab) command(name string, args ...string) *labProcess {
	log, err := os.OpenFile(l.path(name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	l.must(err)
	l.t.Cleanup(func() { _ = log.Close() })
	p := &labProcess{Cmd: exec.Command(args[0], args[1:]...), lab: l, name: name, exited: make(chan struct{})}
	p.Dir, p.Env, p.Stdout, p.Stderr = l.dir, append(child.Environment(), l.mark), log, log
	return p
}

func (p *labProcess) start() *labProcess {
	p.lab.t.Helper()
	p.lab.must(p.Start())
	go p.reap()
	return p
}

func (p *labProcess) reap() {
	_ = p.Wait()
	close(p.exited)
}

func (p *labProcess) log() string { return p.lab.read(p.name + ".log") }

func (p *labProcess) signal(sig syscall.Signal) {
	p.lab.t.Helper()
	p.lab.must(p.Process.Signal(sig))
}

// status waits for the process to exit, and returns its exit status.
func (p *labProcess) status() int {
	p.lab.t.Helper()
	select {
	case <-p.exited:
	case <-time.After(agentWait):
		p.lab.t.Fatalf("%s is still running after %v", p.name, agentWait)
	}
	return p.ProcessState.ExitCode()
}

// startServers starts a cluster of n servers, s1 to sN, without waiting for it.
func (l *agentLab) startServers(n int, flags ...string) (servers []*labProcess) {
	var raft []string
	for range n {
		raft, l.servers = append(raft, freeport.Address(l.t)), append(l.servers, freeport.Address(l.t))
	}
	for i := range n {
		name := fmt.Sprint("s", i+1)
		servers = append(servers, l.command(name, slices.Concat([]string{
			executable, "serve", "--name", name, "--data-dir", l.path(name), "--join", strings.Join(raft, ","), "--expect", strconv.Itoa(n),
			"--raft-addr", raft[i], "--grpc-addr", l.servers[i], "--http-addr", "127.0.0.1:0",
		}, flags)...).start())
	}
	var err error
	l.client, err = lookupclient.Open(lookupclient.Config{Servers: l.servers, TLS: l.tls, Timeout: agentWait})
	l.must(err)
	l.t.Cleanup(func() { _ = l.client.Close() })
	return servers
}

// labAgent is a berth agent.
type labAgent struct {
	*labProcess
	listen, admin, upstream string
	// The flags for the agent, and the service's command for a port. Without one, it is a gateway.
	flags   []string
	service func(port string) []string
}

// newAgent prepares an agent.
func (l *agentLab) newAgent(name string, service func(port string) []string, flags ...string) *labAgent {
	a := &labAgent{listen: freeport.Address(l.t), admin: freeport.Address(l.t), upstream: freeport.Address(l.t), flags: flags, service: service}
	args := []string{executable, "agent", "--name", name, "--server", strings.Join(l.servers, ","), "--listen", a.listen, "--admin-listen", a.admin}
	args = append(args, "--shutdown-delay=0")
	if service != nil {
		flags = slices.Concat([]string{"--upstream", a.upstream}, flags, []string{"--"}, service(labPort(a.upstream)))
	}
	a.labProcess = l.command(name, append(args, flags...)...)
	return a
}

func labPort(address string) string { return address[strings.LastIndex(address, ":")+1:] }

// startAgents starts n agents, a1 to aN, and waits until they have joined.
func (l *agentLab) startAgents(n int, service func(port string) []string, flags ...string) (agents []*labAgent) {
	l.t.Helper()
	for i := range n {
		agents = append(agents, l.newAgent(fmt.Sprint("a", i+1), service, flags...))
		agents[i].start()
	}
	for _, a := range agents {
		a.awaitReady()
	}
	return agents
}

// restart starts an agent that has exited, with the same name and addresses.
func (a *labAgent) restart() {
	a.lab.t.Helper()
	a.status()
	a.labProcess = a.lab.command(a.name, a.Args...).start()
	a.awaitReady()
}

func (a *labAgent) awaitReady() {
	a.lab.t.Helper()
	a.lab.await(a.name+" to be ready", func() error { return labRequest("GET", a.admin, "/readyz").want(200) })
}

// metric returns the value of a series, such as `name{label="value"}`, or 0 if there is none.
func (a *labAgent) metric(series string) float64 {
	a.lab.t.Helper()
	resp := labRequest("GET", a.admin, "/metrics")
	a.lab.must(resp.want(200))
	_, rest, _ := strings.Cut(resp.body, "\n"+series+" ")
	text, _, _ := strings.Cut(rest, "\n")
	value, _ := strconv.ParseFloat(text, 64)
	return value
}

func (a *labAgent) restarts(reason string) float64 {
	return a.metric(`berth_agent_restarts_total{reason="` + reason + `"}`)
}

// startServices starts n copies of a service without agents, and returns them and their addresses.
func (l *agentLab) startServices(n int, service func(port string) []string) (services []*labProcess, addresses []string) {
	l.t.Helper()
	for i := range n {
		addresses = append(addresses, freeport.Address(l.t))
		services = append(services, l.command(fmt.Sprint("service", i+1), service(labPort(addresses[i]))...).start())
	}
	for _, address := range addresses {
		l.awaitListener("tcp", address)
	}
	return services, addresses
}

func listenAddresses(agents []*labAgent) (addresses []string) {
	for _, a := range agents {
		addresses = append(addresses, a.listen)
	}
	return addresses
}

// startNginx starts a round-robin load balancer for HTTP and WebSockets, and returns its address.
// It tries another backend only if it cannot connect, or the request is idempotent.
func (l *agentLab) startNginx(backends ...string) string {
	l.t.Helper()
	address := freeport.Address(l.t)
	name := "nginx" + labPort(address)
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
	l.must(os.WriteFile(l.path(name+".conf"), fmt.Appendf(nil, `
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
	l.command(name, "nginx", "-e", "stderr", "-p", l.dir, "-c", l.path(name+".conf")).start()
	l.awaitListener("tcp", address)
	return address
}

// unreadyPath returns the file that makes nginx skip a backend, as a failed readiness check would.
// Only one such file may exist at a time.
func (l *agentLab) unreadyPath(backend string) string { return l.path(backend + ".unready") }

// owner places an identity if necessary, and returns its owner and the other agents.
func (l *agentLab) owner(agents []*labAgent, id placement.Identity) (owner *labAgent, others []*labAgent) {
	l.t.Helper()
	l.await("an owner of "+id.String(), func() error {
		p, _, err := l.client.Place(context.Background(), id)
		i := slices.IndexFunc(agents, func(a *labAgent) bool { return a.name == string(p.Member) })
		if i < 0 {
			return errors.Join(err, fmt.Errorf("the owner is %q", p.Member))
		}
		owner, others = agents[i], slices.Delete(slices.Clone(agents), i, i+1)
		return nil
	})
	return owner, others
}

// move moves an identity to an agent, and returns how long that took.
func (l *agentLab) move(id placement.Identity, to *labAgent) time.Duration {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), agentWait)
	defer cancel()
	begin := time.Now()
	p, err := l.client.Move(ctx, lookupclient.MoveRequest{Identity: id, To: placement.MemberID(to.name)})
	l.must(errors.Join(err, wantEqual("owner after the move", string(p.Member), to.name)))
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

var labClient = &http.Client{Timeout: agentWait, Transport: &http.Transport{DisableKeepAlives: true}}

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

// repoPath returns the absolute path of a file of the repository.
func repoPath(name string) string {
	abs, _ := filepath.Abs(filepath.Join("../..", name))
	return abs
}
