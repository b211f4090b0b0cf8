//go:build linux

// Package quickstart tests the counter as real processes.
package quickstart

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// fleet is three processes of a program, behind a load balancer that lets requests finish.
type fleet struct {
	*proctest.Lab
	processes [3]*proctest.Process
	addresses [3]string
	removed   [3]sync.RWMutex // locked while the load balancer skips the process
	next      atomic.Int64
}

func startFleet(t *testing.T, program string) *fleet {
	t.Parallel()
	f := &fleet{Lab: proctest.New(t)}
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", f.Path(program), "./"+program).CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	f.StartServers(1)[0].AwaitReady()
	for i := range f.processes {
		f.addresses[i] = f.Address()
		p := f.Command(fmt.Sprint(program, i), f.Path(program))
		p.Cmd.Env = append(p.Cmd.Env, "LISTEN="+f.addresses[i], "BERTH_SERVER="+f.Servers[0])
		f.processes[i] = p.Start()
	}
	for _, p := range f.processes {
		p.AwaitOutput("serving")
	}
	return f
}

// replace stops a process with a signal, and starts it again.
func (f *fleet) replace(i int, signal syscall.Signal) {
	f.removed[i].Lock()
	defer f.removed[i].Unlock()
	p := f.processes[i]
	p.Signal(signal)
	if status := p.Status(); signal == syscall.SIGTERM && status != 0 {
		f.T.Errorf("%s exited with status %d, want 0", p.Name, status)
	}
	starts := strings.Count(p.Log(), "serving")
	p.Restart()
	proctest.Await(f.T, "the restart", func() bool { return strings.Count(p.Log(), "serving") > starts })
}

// crashOwner kills the owner of an identity.
func (f *fleet) crashOwner(identity string) {
	row := f.Run("place", identity)
	for i, address := range f.addresses {
		if strings.Contains(row, address) {
			f.replace(i, syscall.SIGKILL)
			return
		}
	}
	f.T.Fatalf("no process owns %s:\n%s", identity, row)
}

var client = &http.Client{Timeout: proctest.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}

// call sends a request to the next process, and decodes the response.
func (f *fleet) call(method, path, body string, result any) error {
	i := int(f.next.Add(1)) % len(f.processes)
	for !f.removed[i].TryRLock() {
		i = (i + 1) % len(f.processes)
	}
	defer f.removed[i].RUnlock()
	req, err := http.NewRequest(method, "http://"+f.addresses[i]+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body)
		return fmt.Errorf("%s: %s", resp.Status, text)
	}
	return json.NewDecoder(resp.Body).Decode(result)
}

const keys = 4

// disturb repeats a request for each key during a deployment and a crash.
func (f *fleet) disturb(kind string, request func(key int) error) {
	var stopped atomic.Bool
	var successes [keys]atomic.Int64
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stopped.Store(true)
	for key := range keys {
		clients.Go(func() {
			for ; !stopped.Load(); time.Sleep(20 * time.Millisecond) {
				if err := request(key); err != nil {
					f.T.Logf("key %d: %v", key, err)
				} else {
					successes[key].Add(1)
				}
			}
		})
	}
	awaitProgress := func() {
		for key := range keys {
			before := successes[key].Load()
			proctest.Await(f.T, "successful requests", func() bool { return successes[key].Load() > before+1 })
		}
	}
	awaitProgress()
	for i := range f.processes {
		f.replace(i, syscall.SIGTERM)
		awaitProgress()
	}
	f.T.Log("the deployment has finished")
	f.crashOwner(kind + "/0")
	awaitProgress()
}

// Each response counts every acknowledged request, and each failed one at most once.
func TestCounter(t *testing.T) {
	f := startFleet(t, "counter")
	var last, failed [keys]int
	f.disturb("counter", func(key int) error {
		var n int
		if err := f.call("POST", fmt.Sprint("/counters/", key), "", &n); err != nil {
			failed[key]++
			return err
		}
		if n <= last[key] || n > last[key]+failed[key]+1 {
			t.Errorf("counter %d: got %d after %d and %d failed requests", key, n, last[key], failed[key])
		}
		last[key], failed[key] = n, 0
		return nil
	})
}
