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

const (
	factOthersServed  = "another key is served during the request"
	factOneCompletes  = "a slow request completes"
	factAllComplete   = "all slow requests complete"
	factLateCompletes = "the late request completes"
	factSavedInTime   = "the service has saved before a supervisor would kill it"
	factNoWriteLost   = "no acknowledged write is lost"
)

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
			for name, v := range versions {
				inTheMiddle := name != "0.3.0" && v != tree.previous && v != tree
				if inTheMiddle && !isLong() {
					continue
				}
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
			for _, fact := range s.required {
				if !got.(facts)[fact] {
					t.Errorf("the tree lacks the fact %q", fact)
				}
			}
			for name, want := range results.Range {
				for _, fact := range s.conflict.facts {
					if want.(facts)[fact] && !got.(facts)[fact] {
						t.Logf("%s: the priority %q wins over %q: %s", name, s.conflict.wins, fact, s.conflict.wrongResult)
						delete(want.(facts), fact)
					}
				}
				expect(t, name.(string), want.(facts), got.(facts), 1)
			}
		})
	}
	for _, s := range slices.Concat(limitSituations, generateSituations(8)) {
		compareAll(s, (*fleet).observeEvent)
	}
	compareAll(situation{name: "serving", flags: "--capacity=10", conflict: keptMissing}, (*fleet).observeServing)
	compareAll(situation{name: "missing keys", flags: "--linger=12s --shutdown-delay=0s"}, (*fleet).observeMissingKeys)
	compareAll(situation{name: "gateway", flags: "--capacity=20", required: []string{factGatewayFindsRoom}}, (*fleet).observeGateway)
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

// start starts an agent with those flags of the situation, and of more, that its version has.
func (f *fleet) start(version, name string, more ...string) *agent {
	upstream := freeAddress(f.t)
	args := []string{"--name", f.kind + name, "--upstream", upstream, "--pass=/lobby"}
	for _, flag := range append(strings.Fields(f.flags), more...) {
		if name, _, _ := strings.Cut(flag, "="); bytes.Contains(f.help[version], []byte(name+" ")) {
			args = append(args, flag)
		}
	}
	args = append(args, "--", f.versions[treeName].client(), "scripted", upstream, f.hookTime.String(), f.exitTime.String())
	return f.launch(version, name, args...)
}

// launch starts berth agent, which is a gateway unless more has a command.
func (f *fleet) launch(version, name string, more ...string) *agent {
	a := &agent{server{name: f.kind + name, http: freeAddress(f.t)}, freeAddress(f.t)}
	args := append([]string{
		"agent", "--server", f.addresses(), "--listen", a.listen, "--admin-listen", a.http,
		"--route", f.kind + "=/docs/{key}",
	}, more...)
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
	for i := range f.rejected {
		f.send(owner, fmt.Sprintf("POST /docs/stranger%d/pin?401", i))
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
	var writes, failedWrites, completed atomic.Int64
	var othersServed, lateCompleted atomic.Bool
	if request := f.situation.request; request != "" {
		for i := range 1 + f.repeats {
			clients.Go(func() {
				time.Sleep(time.Duration(i) * time.Second)
				begin := time.Now()
				if f.send(entrance, request).status == http.StatusOK {
					completed.Add(1)
				}
				if i == 0 {
					isShort := time.Since(begin) < 6*time.Second // it races with the writes
					othersServed.Store(!isShort && writes.Load() > 0)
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
	if f.late != "" {
		clients.Go(func() {
			time.Sleep(f.lateAfter)
			lateCompleted.Store(f.send(other, f.late).status == http.StatusOK)
		})
	}
	good, begin := facts{}, time.Now()
	if f.move {
		move("long")
		move("counter")
	} else {
		good.addIf(owner.stop(syscall.SIGTERM) == 0, "the agent exits with status 0")
		good.addIf(f.stat("flushed") == nil, "the service finishes its exit")
		flushed, err := os.Stat(f.path("flushed"))
		good.addIf(err == nil && f.saveBy > 0 && flushed.ModTime().Sub(begin) < f.saveBy, factSavedInTime)
	}
	finished.Store(true)
	clients.Wait()
	last := f.send(other, "POST /docs/counter/write")
	good.addIf(last.status == http.StatusOK, "the next owner serves the key")
	// With --leave-rate and no hooks, the save races with the next owner's load in every version.
	races := strings.Contains(f.flags, "--leave-rate") && !strings.Contains(f.flags, withHooks)
	good.addIf(!races && last.body == fmt.Sprint(writes.Load()+2), factNoWriteLost)
	good.addIf(failedWrites.Load() == 0, "no write fails")
	good.addIf(completed.Load() > 0, factOneCompletes)
	good.addIf(completed.Load() > int64(f.repeats), factAllComplete)
	good.addIf(lateCompleted.Load(), factLateCompletes)
	good.addIf(othersServed.Load(), factOthersServed)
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
	time.Sleep(1500 * time.Millisecond) // the idle connections close
	f.send(a, "POST /docs/1/fail?800ms")
	time.Sleep(200 * time.Millisecond)
	good.addIf(f.send(a, "POST /docs/1/slow?1500ms").status == http.StatusOK, "a failed task fails no other request")
	for i := range 6 {
		f.send(a, fmt.Sprintf("POST /docs/stranger%d/pin?401", i))
	}
	good.addIf(f.send(a, "POST /docs/user/write").status == http.StatusOK, "rejected requests do not fill the capacity")
	return good
}

// observeMissingKeys covers what a key costs that has only had status 404.
func (f *fleet) observeMissingKeys() facts {
	create := "--create=" + f.kind + "=POST /lobby/create Id:{key}"
	a, good := f.start(f.owner, "a", create), facts{}
	good.addIf(f.send(a, "GET /docs/free/pin?404").status == http.StatusNotFound, "the service's status 404 reaches the client")
	f.send(a, "GET /docs/stale/pin?404")
	other := f.start(f.owner, "b", create)
	time.Sleep(2 * time.Second)
	good.addIf(f.send(other, "POST /lobby/create?free").status == http.StatusOK, "another copy can create a missing key")
	begin := time.Now()
	a.stop(syscall.SIGTERM)
	good.addIf(time.Since(begin) < 8*time.Second, "an agent does not linger for a missing key")
	return good
}

const factGatewayFindsRoom = "a gateway finds room at an agent that has only rejected keys"

// observeGateway sends a burst of new keys to a gateway.
func (f *fleet) observeGateway() facts {
	a, gateway, good := f.start(f.owner, "a"), f.launch(f.owner, "g"), facts{}
	for i := range 20 {
		good.addIf(f.send(a, fmt.Sprintf("POST /docs/stranger%d/pin?401", i)).status == http.StatusUnauthorized, "the service rejects strangers")
	}
	time.Sleep(3 * time.Second)
	var burst sync.WaitGroup
	var failed atomic.Bool
	for i := range 6 {
		burst.Go(func() {
			if f.send(gateway, fmt.Sprintf("POST /docs/%d/write", i)).status != http.StatusOK {
				failed.Store(true)
			}
		})
	}
	burst.Wait()
	good.addIf(!failed.Load(), factGatewayFindsRoom)
	return good
}
