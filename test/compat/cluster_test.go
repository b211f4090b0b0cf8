package compat

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// timeout bounds every wait. It is generous, because only a failing check reaches it.
const timeout = 90 * time.Second

// processLifetime ends a command that hangs. It also limits servers, so it must outlast the longest check
// on a busy machine.
const processLifetime = 15 * time.Minute

// eventually calls f until it succeeds.
func eventually(t *testing.T, what string, f func() error) {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for err := f(); err != nil; err = f() {
		if time.Now().After(deadline) {
			t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

var firstPort, portsTaken = rand.Int32N(2700), atomic.Int32{}

// freeAddress returns an unused loopback address. The port lies above those that berth's own tests
// take and below the ephemeral range, so it stays free while a server restarts.
func freeAddress(t *testing.T) (address string) {
	eventually(t, "find a free port", func() error {
		address = fmt.Sprintf("127.0.0.1:%d", 30000+(firstPort+portsTaken.Add(1))%2700)
		l, err := net.Listen("tcp", address)
		if err != nil {
			return err
		}
		return l.Close()
	})
	return address
}

// process is a long-running child that prints JSON documents.
type process struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdin  io.Writer
	stdout *os.File
	docs   *json.Decoder
	log    string // file that holds standard error
	done   chan struct{}
}

// start starts a process. Its standard input is also its file descriptor 3, and reaches EOF if the
// test binary dies.
func start(t *testing.T, cmd *exec.Cmd) *process {
	inR, inW, err := os.Pipe()
	must(t, err)
	outR, outW, err := os.Pipe()
	must(t, err)
	log, err := os.CreateTemp(cmd.Dir, "stderr")
	must(t, err)
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = inR, outW, log, []*os.File{inR}
	must(t, cmd.Start())
	for _, f := range []*os.File{inR, outW, log} {
		must(t, f.Close())
	}
	p := &process{t, cmd, inW, outR, json.NewDecoder(outR), log.Name(), make(chan struct{})}
	go func() {
		_ = cmd.Wait() // stop reports the status
		close(p.done)
	}()
	t.Cleanup(func() {
		p.stop(syscall.SIGKILL)
		_, _ = inW.Close(), outR.Close()
	})
	return p
}

// next returns the next document that the process prints.
func (p *process) next() (doc json.RawMessage) {
	p.t.Helper()
	must(p.t, p.stdout.SetReadDeadline(time.Now().Add(timeout)))
	if err := p.docs.Decode(&doc); err != nil {
		p.t.Fatalf("%v: %v\n%s", p.cmd, err, p.logTail())
	}
	return doc
}

func (p *process) logTail() string {
	lines := strings.SplitAfter(string(read(p.t, p.log)), "\n")
	return strings.Join(lines[max(0, len(lines)-10):], "")
}

// stop sends a signal and returns the exit status.
func (p *process) stop(signal syscall.Signal) int {
	_ = p.cmd.Process.Signal(signal) // it may have exited already
	return p.wait()
}

// wait waits until the process has exited, and returns its status.
func (p *process) wait() int {
	select {
	case <-p.done:
	case <-time.After(timeout):
		p.t.Fatalf("%v did not exit within %v", p.cmd, timeout)
	}
	return p.cmd.ProcessState.ExitCode()
}

type server struct {
	name, grpc, raft, http string
	*process
}

// cluster is three servers on loopback, with their data in a temporary directory.
type cluster struct {
	t       *testing.T
	dir     string
	servers []*server
	env     []string // further variables for all processes
	scheme  string
	http    *http.Client

	serverTLS, clientTLS []string // flags
	runsTree             bool     // in checkOutput: its clients or servers are the tree's
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, dir: t.TempDir(), scheme: "http://", http: &http.Client{Timeout: timeout}}
	for _, name := range []string{"s1", "s2", "s3"} {
		c.servers = append(c.servers, c.newServer(name))
	}
	return c
}

func (c *cluster) newServer(name string) *server {
	return &server{name: name, grpc: freeAddress(c.t), raft: freeAddress(c.t), http: freeAddress(c.t)}
}

// useTLS issues a certificate for each of the roles server, admin and member, with the role's name.
// Commands use that of the admin, and testdata/client that of the member.
func (c *cluster) useTLS(v *version) {
	issue := func(role string, args ...string) (flags []string) {
		output(c.t, c.command(v.berth(), append([]string{"certs", role, "--role", role}, args...)...))
		files := c.path("certs/" + role)
		return []string{"--tls-cert=" + files + ".crt", "--tls-key=" + files + ".key", "--tls-ca=" + c.path("certs/ca.crt")}
	}
	c.serverTLS = issue("server", "--host", "127.0.0.1")
	c.clientTLS = issue("admin")
	issue("member")
	c.env = append(c.env, "CERTIFICATE=member")

	admin, err := tls.LoadX509KeyPair(c.path("certs/admin.crt"), c.path("certs/admin.key"))
	must(c.t, err)
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{admin}}
	config.RootCAs.AppendCertsFromPEM(read(c.t, c.path("certs/ca.crt")))
	c.http.Transport, c.scheme = &http.Transport{TLSClientConfig: config}, "https://"
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

// command returns a command that sees nothing of the user's environment or home directory.
func (c *cluster) command(program string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(context.Background(), processLifetime)
	c.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = c.dir, []string{"HOME=" + c.dir, "TMPDIR=" + os.TempDir(), "PATH=" + os.Getenv("PATH")}
	cmd.Env = append(cmd.Env, c.env...)
	return cmd
}

func (c *cluster) addresses() string {
	var list []string
	for _, s := range c.servers {
		list = append(list, s.grpc)
	}
	return strings.Join(list, ",")
}

// clientFlags are the flags that point a command at this cluster.
func (c *cluster) clientFlags() []string {
	return append([]string{"--server=" + c.addresses(), "--timeout=1m"}, c.clientTLS...)
}

// call runs a client command that must succeed, and returns its JSON output.
func (c *cluster) call(v *version, args ...string) []byte {
	c.t.Helper()
	return output(c.t, c.command(v.berth(), slices.Concat(args, c.clientFlags(), []string{"-o", "json"})...))
}

// serve starts a server and returns the document that it prints once it listens.
func (c *cluster) serve(v *version, s *server, flags ...string) []byte {
	c.t.Helper()
	c.launch(v, s, flags...)
	return s.next()
}

// launch starts a server without waiting for it.
func (c *cluster) launch(v *version, s *server, flags ...string) {
	var join []string
	for _, s := range c.servers {
		join = append(join, s.raft)
	}
	s.process = start(c.t, c.command(v.berth(), slices.Concat([]string{
		"serve", "-o", "json", "--until-eof", "3", "--name", s.name, "--data-dir", s.name,
		"--grpc-addr", s.grpc, "--raft-addr", s.raft, "--http-addr", s.http,
		"--join", strings.Join(join, ","), "--expect", fmt.Sprint(len(join)),
	}, c.serverTLS, flags)...))
}

func (c *cluster) serveAll(v *version, flags ...string) (docs []byte) {
	c.t.Helper()
	for _, s := range c.servers {
		docs = append(docs, c.serve(v, s, flags...)...)
	}
	c.awaitReady(c.servers...)
	return docs
}

func (c *cluster) get(s *server, path string) ([]byte, error) {
	return c.request(s, http.MethodGet, path)
}

func (c *cluster) request(s *server, method, path string) ([]byte, error) {
	select {
	case <-s.done:
		c.t.Fatalf("%s exited: %v\n%s", s.name, s.cmd.ProcessState, s.logTail())
	default:
	}
	request, err := http.NewRequest(method, c.scheme+s.http+path, nil)
	must(c.t, err)
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, bytes.TrimSpace(b))
	}
	return b, err
}

func (c *cluster) awaitReady(servers ...*server) {
	c.t.Helper()
	for _, s := range servers {
		eventually(c.t, s.name+" is not ready", func() error {
			_, err := c.get(s, "/readyz")
			return err
		})
	}
}

type serverStatus struct{ Role, Index, Digest string }

func (c *cluster) status(s *server) (status serverStatus, err error) {
	b, err := c.get(s, "/v1/server")
	if err == nil {
		err = json.Unmarshal(b, &status)
	}
	return status, err
}

// elect makes a server the leader.
func (c *cluster) elect(v *version, s *server) {
	c.t.Helper()
	transfer := append([]string{"server", "transfer", s.name}, c.clientFlags()...)
	eventually(c.t, "make "+s.name+" the leader", func() error {
		if status, err := c.status(s); err != nil || status.Role == "LEADER" {
			return err
		}
		b, err := c.command(v.berth(), transfer...).CombinedOutput()
		return fmt.Errorf("it is a follower; transfer: %v: %s", err, b)
	})
	c.awaitReady(c.servers...)
}

// checkDigests waits until all servers are at one log index, and compares their states there.
func (c *cluster) checkDigests(when string) {
	c.t.Helper()
	all := make([]serverStatus, len(c.servers))
	eventually(c.t, when, func() (err error) {
		for i, s := range c.servers {
			if all[i], err = c.status(s); err != nil {
				return err
			}
			if all[i].Index == "" || all[i].Index != all[0].Index {
				return fmt.Errorf("servers are at different indexes: %+v", all)
			}
		}
		return nil
	})
	for _, s := range all {
		if s.Digest == "" || s.Digest != all[0].Digest {
			c.t.Fatalf("%s: digests differ: %+v", when, all)
		}
	}
}
