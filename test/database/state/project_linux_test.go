package state

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// project is a user's directory, with the libraries installed, and one service in it.
type project struct {
	*proctest.Lab
	t *testing.T

	schema  string // its database on the server
	network *proxy // between the service and that server
	env     []string
	address string // of the service
}

func newProject(t *testing.T) *project {
	p := &project{Lab: proctest.New(t), t: t}
	// Jest treats a linked package as the project's own code, so this is a copy.
	p.Must(os.CopyFS(p.Path("node_modules/berth-state"), os.DirFS(proctest.RepoPath("state/node"))))
	packages, _ := filepath.Glob(testDir + "/node_modules/*") // the pattern is valid
	for _, path := range packages {
		if name := filepath.Base(path); name != "berth-state" {
			p.Must(os.Symlink(path, p.Path("node_modules/"+name)))
		}
	}
	p.env = []string{"PYTHONPATH=" + original.python, "PYTHONDONTWRITEBYTECODE=1"}
	return p
}

// newProjectOn returns a project with an empty database of its own.
func newProjectOn(t *testing.T, server *database) *project {
	p := newProject(t)
	p.schema = newTableName()
	_, err := server.Exec("CREATE DATABASE " + p.schema)
	p.Must(err)
	p.connect(server, server.user)
	return p
}

// connect sets DATABASE_URL. The drivers of MySQL ignore its scheme.
func (p *project) connect(server *database, user string) {
	p.network = newProxy(p.t, server)
	p.env = append(p.env, fmt.Sprintf("DATABASE_URL=postgres://%s@%s/%s", user, p.network.address, p.schema))
}

func (p *project) write(name, text string) { p.Must(os.WriteFile(p.Path(name), []byte(text), 0o644)) }

// start starts a command line, whose program is node or a module of Python.
func (p *project) start(line string, env ...string) *proctest.Process {
	args := strings.Fields(line)
	name := args[0]
	if name != "node" {
		args = append([]string{frameworks + "/python", "-m"}, args...)
	}
	process := p.Command(name, args...)
	process.Cmd.Env = slices.Concat(process.Cmd.Env, p.env, env)
	return process.Start()
}

// run runs a command line, which must succeed and print want.
func (p *project) run(line, want string, env ...string) {
	p.t.Helper()
	process := p.start(line, env...)
	select {
	case <-process.Done():
	case <-time.After(5 * proctest.Timeout): // a compiler is slow on a busy machine
	}
	if status := process.Status(); status != 0 || !strings.Contains(process.Log(), want) {
		p.t.Errorf("%s: got exit status %d, want 0 and the output %q", line, status, want)
	}
}

// serve starts the service, on a free port in place of the manual's 3000.
func (p *project) serve(line string) *proctest.Process {
	p.address = p.Address()
	process := p.start(replace(p.t, line, "3000", proctest.Port(p.address)))
	p.AwaitListener("tcp", p.address)
	return process
}

// request sends a request for the key cart/42, as an agent does, and returns the cart's items.
func (p *project) request(method, body string) ([]string, error) {
	req, err := http.NewRequestWithContext(p.t.Context(), method, "http://"+p.address+"/carts/42", strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = http.Header{"Berth-Identity": {"cart/42"}, "Berth-Epoch": {"4096"}, "Content-Type": {"application/json"}}
	client := http.Client{Timeout: proctest.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body) // truncated JSON fails below
	var cart struct{ Items []string }
	if resp.StatusCode != http.StatusOK || json.Unmarshal(text, &cart) != nil {
		return nil, fmt.Errorf("%s: %s", resp.Status, text)
	}
	return cart.Items, nil
}

func (p *project) wantItems(method, body string, want ...string) {
	p.t.Helper()
	if got, err := p.request(method, body); err != nil || !slices.Equal(got, want) {
		p.t.Fatalf("%s %s: got %q, %v; want %q", method, body, got, err, want)
	}
}

// survivesFailover checks that a key works again after the database's host has vanished during a write.
func (p *project) survivesFailover() {
	p.wantItems("POST", "before", "before")
	held := p.network.hold("UPDATE|lost") // a prepared statement has only its arguments
	go func() { _, _ = p.request("POST", "lost") }()
	held.await()
	// The hard case is a statement that the host has acknowledged, which Linux may delay by 200 ms.
	time.Sleep(300 * time.Millisecond)
	p.network.dropAllPackets()

	p.Await("a write after the failover", func() error {
		_, err := p.request("POST", "after")
		return err
	})
}
