package compat

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

const factOthersServed = "another key is served during the request"

// checkBehavior runs each situation with the agent of each version. Its facts are only the good
// results, so the tree must get right whatever any release did.
func checkBehavior(t *testing.T, releases []*version, tree *version) {
	c := newCluster(t)
	c.servers = c.servers[:1]
	c.serveAll(tree, "--member-ttl=10m", "--activation-timeout=1m")
	versions, help := map[string]*version{}, map[string][]byte{}
	for _, v := range slices.Concat(releases, []*version{tree}) {
		if v.atLeast("0.3.0") {
			versions[v.name], help[v.name] = v, output(t, exec.Command(v.berth(), "agent", "--help"))
		}
	}
	var kinds atomic.Int64
	compareAll := func(s situation, observe func(*fleet) facts) {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			t.Logf("%+v", s)
			var runs sync.WaitGroup
			var results sync.Map
			for name := range versions {
				runs.Go(func() {
					t.Run(name, func(t *testing.T) {
						f := &fleet{newCluster(t), s, name, versions, help, fmt.Sprint("doc", kinds.Add(1))}
						f.servers = c.servers
						results.Store(name, observe(f))
					})
				})
			}
			runs.Wait()
			got, ok := results.LoadAndDelete(treeName)
			if !ok {
				return // that run has failed
			}
			t.Logf("the tree: %v", got)
			for name, want := range results.Range {
				delete(want.(facts), s.conflict.fact)
				expect(t, name.(string), want.(facts), got.(facts), 1)
			}
		})
	}
	for _, s := range slices.Concat(limitSituations, generateSituations(8)) {
		compareAll(s, (*fleet).observeEvent)
	}
	compareAll(situation{name: "serving", flags: "--capacity=10"}, (*fleet).observeServing)
}

// fleet is one run of a situation. It has its own kind and directory, in a shared cluster.
type fleet struct {
	*cluster
	situation
	owner    string // a version
	versions map[string]*version
	help     map[string][]byte
	kind     string
}

// startTurn keeps a burst of starts from starving the situations that are running.
var startTurn sync.Mutex

// start starts an agent with those flags of the situation that its version has.
func (f *fleet) start(version, name string) *agent {
	a, upstream := &agent{server{name: f.kind + name, http: freeAddress(f.t)}, freeAddress(f.t)}, freeAddress(f.t)
	args := []string{
		"agent", "--server", f.addresses(), "--listen", a.listen, "--admin-listen", a.http, "--name", a.name,
		"--upstream", upstream, "--route", f.kind + "=/docs/{key}", "--pass=/lobby",
	}
	for flag := range strings.FieldsSeq(f.flags) {
		if name, _, _ := strings.Cut(flag, "="); bytes.Contains(f.help[version], []byte(name+" ")) {
			args = append(args, flag)
		}
	}
	args = append(args, "--", f.versions[treeName].client(), "scripted", upstream, f.hookTime.String(), f.exitTime.String())
	startTurn.Lock()
	defer startTurn.Unlock()
	a.process = start(f.t, f.command(f.versions[version].berth(), args...))
	f.awaitReady(&a.server)
	return a
}

type response struct {
	status int // zero unless the response is complete
	header http.Header
	body   string
}

func (f *fleet) send(a *agent, line string) response {
	method, target, _ := strings.Cut(line, " ")
	req, _ := http.NewRequest(method, "http://"+a.listen+target, nil)
	req.Close = true
	resp, err := f.http.Do(req)
	if err != nil {
		return response{}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return response{}
	}
	return response{resp.StatusCode, resp.Header, strings.TrimSpace(string(body))}
}

func (f *fleet) stat(name string) error {
	_, err := os.Stat(f.path(name))
	return err
}

// observeEvent stops an agent or moves its keys, while a client writes to one of them.
func (f *fleet) observeEvent() facts {
	owner := f.start(f.owner, "a")
	for _, key := range []string{"long", "counter", "far"} {
		if got := f.send(owner, "POST /docs/"+key+"/write"); got.status != http.StatusOK {
			f.t.Fatalf("the first write: got %+v\n%s", got, owner.logTail())
		}
	}
	other := f.start(cmp.Or(f.entrance, f.owner), "b")
	move := func(key string) { f.call(f.versions[treeName], "move", f.kind+"/"+key, "--to", other.name) }
	entrance := other
	if f.forwards {
		move("far")
	}
	if f.forwards || strings.Contains(f.situation.request, "/lobby") {
		entrance = owner
	}

	var clients sync.WaitGroup
	var writes, failedWrites, writesDuringRequest, completed atomic.Int64
	if request := f.situation.request; request != "" {
		for i := range 1 + f.repeats {
			clients.Go(func() {
				time.Sleep(time.Duration(i) * time.Second)
				begin := time.Now()
				if f.send(entrance, request).status == http.StatusOK {
					completed.Add(1)
				}
				if i == 0 && time.Since(begin) > 6*time.Second { // a shorter one races with the writes
					writesDuringRequest.Store(writes.Load())
				}
			})
		}
		eventually(f.t, "the request has not begun", func() error { return f.stat("began") })
	}
	var finished atomic.Bool
	defer finished.Store(true)
	clients.Go(func() {
		for !finished.Load() {
			time.Sleep(500 * time.Millisecond)
			if f.send(other, "POST /docs/counter/write").status == http.StatusOK {
				writes.Add(1)
			} else {
				failedWrites.Add(1)
			}
		}
	})
	good := facts{}
	if f.move {
		move("long")
		move("counter")
	} else {
		good.addIf(owner.stop(syscall.SIGTERM) == 0, "the agent exits with status 0")
		good.addIf(f.stat("flushed") == nil, "the service finishes its exit")
	}
	finished.Store(true)
	clients.Wait()
	last := f.send(other, "POST /docs/counter/write")
	good.addIf(last.status == http.StatusOK, "the next owner serves the key")
	// With --leave-rate and no hooks, the save races with the next owner's load in every version.
	races := strings.Contains(f.flags, "--leave-rate") && !strings.Contains(f.flags, withHooks)
	good.addIf(!races && last.body == fmt.Sprint(writes.Load()+2), "no acknowledged write is lost")
	good.addIf(failedWrites.Load() == 0, "no write fails")
	good.addIf(completed.Load() > 0, "a slow request completes")
	good.addIf(completed.Load() > int64(f.repeats), "all slow requests complete")
	good.addIf(writesDuringRequest.Load() > 0, factOthersServed)
	return good
}

// observeServing covers what an agent does after a response.
func (f *fleet) observeServing() facts {
	a, good := f.start(f.owner, "a"), facts{}
	repeat := func(line string) (last response) {
		for range 3 {
			last = f.send(a, line)
			time.Sleep(600 * time.Millisecond)
		}
		return last
	}
	for _, status := range []int{401, 404, 429} {
		last := repeat(fmt.Sprintf("POST /docs/%d/pin?%[1]d", status))
		good.addIf(last.body == "3", fmt.Sprint("state survives the status ", status))
	}
	good.addIf(repeat("POST /docs/1/job?150ms").header.Get("Jobs") > "0", "work continues after a response")
	for i := range 6 {
		f.send(a, fmt.Sprintf("POST /docs/stranger%d/pin?401", i))
	}
	good.addIf(f.send(a, "POST /docs/user/write").status == http.StatusOK, "rejected requests do not fill the capacity")
	return good
}
