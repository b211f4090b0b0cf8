//go:build system && linux

package balancers

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/berth/berth/internal/proctest"
)

// rateLimit is a frontend with the usual limit for each client, which takes HAProxy's first counter.
const rateLimit = `
frontend public
    mode http
    bind %s
    timeout client 1m
    stick-table type ip size 1k expire 1m store http_req_rate(10s)
    http-request track-sc0 src
    http-request deny deny_status 429 if { sc_http_req_rate(0) gt 10000 }
    default_backend wallet
`

// hintingProcesses stand for a service with owner hints. The first owns every key.
type hintingProcesses struct {
	arrivals [3]atomic.Int64
	endPolls chan struct{}
}

func (p *hintingProcesses) handler(i int) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == "/readyz" {
			return
		}
		w.Header().Set("Berth-Receiver", fmt.Sprint(i+1))
		w.Header().Set("Berth-Owner", "1")
		p.arrivals[i].Add(1)
		if strings.HasSuffix(req.URL.Path, "/poll") {
			<-p.endPolls
		}
	}
}

func (p *hintingProcesses) total() int64 {
	return p.arrivals[0].Load() + p.arrivals[1].Load() + p.arrivals[2].Load()
}

func (p *hintingProcesses) reset() {
	for i := range p.arrivals {
		p.arrivals[i].Store(0)
	}
}

// startOwnersRecipe runs the wallet's configuration behind rateLimit, and returns the frontend's address.
func startOwnersRecipe(t *testing.T, processes *hintingProcesses) string {
	l := proctest.New(t)
	recipe, err := os.ReadFile(proctest.RepoPath("examples/wallet/deploy/haproxy-owners.cfg"))
	l.Must(err)
	config := regexp.MustCompile(`(?m)^ +(server|bind) .*\n`).ReplaceAllString(string(recipe), "")
	for i := range processes.arrivals {
		server := httptest.NewServer(processes.handler(i))
		t.Cleanup(server.Close)
		config += fmt.Sprintf("    server w%d %s\n", i, server.Listener.Addr())
	}
	address := l.Address()
	l.Must(os.WriteFile(l.Path("haproxy.cfg"), []byte(config+fmt.Sprintf(rateLimit, address)), 0o600))
	l.Command("haproxy", "/usr/sbin/haproxy", "-db", "-n", "1000", "-f", "haproxy.cfg").Start()
	l.AwaitListener("tcp", address)
	return address
}

func TestOwnersRecipe_FollowsHintsUnlessTheKeyIsBusy(t *testing.T) {
	processes := &hintingProcesses{endPolls: make(chan struct{})}
	address := startOwnersRecipe(t, processes)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	get := func(action string) {
		resp, err := client.Get("http://" + address + "/wallets/ann/" + action)
		if err != nil {
			t.Error(err)
			return
		}
		_ = resp.Body.Close()
	}
	for range processes.arrivals { // HAProxy learns the number of each process
		get("balance")
	}

	processes.reset()
	const reads = 12
	for range reads {
		get("balance")
	}
	if got := processes.arrivals[0].Load(); got != reads {
		t.Errorf("%d of %d reads arrived at the owner, want all", got, reads)
	}

	processes.reset()
	const polls = 400
	var polling sync.WaitGroup
	defer polling.Wait()
	defer close(processes.endPolls)
	for range polls {
		polling.Go(func() { get("poll") })
	}
	proctest.Await(t, "the polls", func() bool { return processes.total() == polls })
	if got := processes.arrivals[0].Load(); got > 250 {
		t.Errorf("%d of %d polls arrived at the owner, want 100 and about a third of the others", got, polls)
	}
}
