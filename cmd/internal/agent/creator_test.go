//go:build linux

package agent

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
)

func TestCreate_NeedsNoSettings(t *testing.T) {
	runLab(t, func(l *lab) {
		l.setDocKind(lookupclient.KindUpdate{Strategy: "balanced", Rebalance: new(true), MinMembers: new(3)})
		a1 := l.newScriptedAgent("a1").start()
		l.newScriptedAgent("a2").start()
		for i := range 20 {
			a1.wantCreator(fmt.Sprint(i), "a1")
		}
		l.newScriptedAgent("a3").start()
		time.Sleep(10 * time.Minute) // for the rebalancer
		for i := range 20 {
			l.wantOwner(fmt.Sprint(i), "a1")
		}
		got, _, err := l.cluster.Client().Kind(l.Context(), "doc")
		if got.Strategy != "balanced" || !got.Rebalance {
			l.Errorf("got the settings %+v (%v), want those of the operator", got, err)
		}
	})
}

func TestCreate_SurvivesCordon(t *testing.T) {
	runLab(t, func(l *lab) {
		a1 := l.newScriptedAgent("a1").start()
		l.newScriptedAgent("a2").start()
		members := apiv1.NewMembersClient(l.cluster.Client().Conn())
		time.AfterFunc(time.Second, func() {
			if _, err := members.CordonMember(l.Context(), &apiv1.CordonMemberRequest{Name: "a1"}); err != nil {
				l.Error(err)
			}
		})
		a1.wantCreator("running&wait=2s", "a1")
		l.wantOwner("running", "a1")
		a1.wantCreator("later", "a2")
	})
}

// The cluster does not limit the keys that an agent places on itself.
func TestCreate_KeyedRequestKeepsToCapacity(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newScriptedAgent("a1")
		a.config.Create = []string{"doc=POST /docs/{original}/copy Id:{key}"}
		a.config.Member.Capacity = 2
		a.serve = func(w http.ResponseWriter, req *http.Request) { w.Header().Set("Id", req.URL.Query().Get("id")) }
		a.start().want(200, "POST", "/docs/1/copy?id=2")
		a.want(502, "POST", "/docs/1/copy?id=3")
		a.want(200, "POST", "/docs/1/copy?id=2") // it needs no more room
	})
}

// setDocKind changes the settings of the kind doc, and makes some agents read them.
func (l *lab) setDocKind(update lookupclient.KindUpdate, readers ...*labAgent) {
	l.Helper()
	if _, err := l.cluster.Client().SetKind(l.Context(), "doc", update); err != nil {
		l.Fatal(err)
	}
	time.Sleep(time.Second)
	for _, a := range readers {
		a.want(200, "POST", "/docs")
	}
	time.Sleep(time.Second)
}

// wantCreator creates a document through a, and checks which agent's service has made it.
func (a *labAgent) wantCreator(key, want string) {
	a.lab.Helper()
	if got := a.want(200, "POST", "/docs?id="+key); got != want {
		a.lab.Errorf("doc/%s: got the response %q, want that of %s", key, got, want)
	}
}

// wantEcho sends a request that creates no key, and checks that a's own service gets the whole body.
func (a *labAgent) wantEcho(size int, chunked bool) {
	l := a.lab
	l.Helper()
	sent := strings.Repeat("x", size)
	var body io.Reader = strings.NewReader(sent)
	if chunked {
		body = io.MultiReader(body) // hides the length
	}
	client := http.Client{Transport: &http.Transport{DialContext: l.dialFrom("user"), DisableKeepAlives: true}}
	resp, err := client.Post("http://"+a.config.Listen+"/docs", "text/plain", body)
	if err != nil {
		l.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if got, err := io.ReadAll(resp.Body); resp.StatusCode != 200 || string(got) != a.name+sent {
		l.Errorf("%d bytes, chunked=%t: got %d with %d bytes %.60q (%v), want the echo of %s",
			size, chunked, resp.StatusCode, len(got), got, err, a.name)
	}
}

// There are more agents without the label than one request tries.
func TestCreate_GoesToRequiredLabel(t *testing.T) {
	runLab(t, func(l *lab) {
		chosen := l.newScriptedAgent("chosen")
		chosen.config.Member.Labels = map[string]string{"zone": "a"}
		chosen.start()
		a := l.newScriptedAgent("a").start()
		for i := range copiesMax + 3 {
			l.newScriptedAgent(fmt.Sprint("other", i)).start()
		}
		a.wantCreator("before", "a")

		l.setDocKind(lookupclient.KindUpdate{Require: map[string]string{"zone": "a"}}, a)
		for i := range 30 {
			a.wantCreator(fmt.Sprint(i), "chosen")
		}
		// A gateway knows no settings, and may choose any agent.
		if got := a.want(200, "POST", "/docs?id=forwarded", headerRoute, anyCopyPrefix+"1"); got != "chosen" {
			l.Errorf("a forwarded creation: got the response %q, want that of chosen", got)
		}
		l.setDocKind(lookupclient.KindUpdate{Require: map[string]string{}}, a)
		a.wantCreator("after", "a")
	})
}

func TestCreate_KeepsToMemberCapacity(t *testing.T) {
	runLab(t, func(l *lab) {
		a1 := l.newScriptedAgent("a1").start()
		l.newScriptedAgent("a2").start()
		l.setDocKind(lookupclient.KindUpdate{MemberCapacity: new(2)})
		a1.wantCreator("1", "a1")
		var running sync.WaitGroup
		running.Go(func() { a1.wantCreator("2&wait=2s", "a1") })
		time.Sleep(time.Second)
		a1.wantCreator("3", "a2") // the running creation counts
		running.Wait()
		a1.wantCreator("4", "a2")
		a1.want(502, "POST", "/docs?id=5")
	})
}

// The cluster counts a released key until its hook has returned.
func TestCreate_CountsKeysThatStop(t *testing.T) {
	runLab(t, func(l *lab) {
		a1 := l.newScriptedAgent("a1")
		a1.config.Hooks, a1.handle = "/berth", delay("deactivate", time.Second)
		a1.start()
		l.setDocKind(lookupclient.KindUpdate{MemberCapacity: new(1)})
		l.newScriptedAgent("a2").start()
		a1.wantCreator("1", "a1")
		a1.want(200, "DELETE", "/docs/1")
		time.Sleep(100 * time.Millisecond)
		a1.wantCreator("2", "a2")
		time.Sleep(2 * time.Second)
		a1.wantCreator("3", "a1")
	})
}

// Most requests that match a catch-all create no key, and so need no eligible agent.
func TestCreate_ServesIfNoAgentIsEligible(t *testing.T) {
	for name, test := range map[string]struct {
		update lookupclient.KindUpdate
		isFull bool
	}{
		"capacity":    {update: lookupclient.KindUpdate{MemberCapacity: new(1)}, isFull: true},
		"labels":      {update: lookupclient.KindUpdate{Require: map[string]string{"zone": "a"}}},
		"min-members": {update: lookupclient.KindUpdate{MinMembers: new(3)}},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				l.setDocKind(test.update)
				a1, a2 := l.newScriptedAgent("a1").start(), l.newScriptedAgent("a2").start()
				if test.isFull {
					a1.wantCreator("1", "a1")
					a2.wantCreator("2", "a2")
				}
				for _, size := range []int{0, 10, httproute.ReplayBytesDefault, httproute.ReplayBytesDefault + 1} {
					for _, chunked := range []bool{false, true} {
						time.Sleep(2 * time.Second) // so that a1 tries a2 again
						a1.wantEcho(size, chunked)
					}
				}
				// A gateway, or an agent of any version that is full or stops, cannot serve it instead.
				time.Sleep(2 * time.Second)
				a1.want(200, "POST", "/docs", headerRoute, anyCopyPrefix+"1")
			})
		})
	}
}

func TestCreate_KeepsOwnCapacityIfNoAgentIsEligible(t *testing.T) {
	runLab(t, func(l *lab) {
		l.setDocKind(lookupclient.KindUpdate{MemberCapacity: new(1)})
		a1, a2 := l.newScriptedAgent("a1"), l.newScriptedAgent("a2")
		a1.config.Member.Capacity = 1
		a1.start().wantCreator("1", "a1")
		a1.want(503, "POST", "/docs")
		a2.start().wantCreator("2", "a2")
		a1.wantCreator("", "a2")
	})
}

func TestCreate_SparesPeersThatAreFull(t *testing.T) {
	runLab(t, func(l *lab) {
		l.setDocKind(lookupclient.KindUpdate{MemberCapacity: new(1)})
		a1, a2 := l.newScriptedAgent("a1").start(), l.newScriptedAgent("a2")
		a2.config.AccessLog = true
		a1.wantCreator("1", "a1")
		a2.start().wantCreator("2", "a2")
		for range 20 {
			a1.wantCreator("", "a1")
		}
		a2.want(200, "DELETE", "/docs/2")
		time.Sleep(2 * time.Second)
		a1.wantCreator("3", "a2")
		a2.stop()
		if got := strings.Count(a2.log.String(), "status=421"); got != 1 {
			l.Errorf("a2 declined %d requests, want 1", got)
		}
	})
}

// A request that may create a key often creates none, and then needs no cluster.
func TestCreate_UsesLastSettingsInOutage(t *testing.T) {
	runLabWith(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute}, func(l *lab) {
		a1 := l.newScriptedAgent("a1").start()
		a1.wantCreator("1", "a1")
		l.cluster.Cut("a1", "s1")
		defer l.cluster.Heal()
		for range 20 {
			time.Sleep(time.Second)
			begin := time.Now()
			a1.want(200, "POST", "/docs")
			if took := time.Since(begin); took > 50*time.Millisecond {
				l.Errorf("a request without a new key took %v, want no wait", took)
			}
		}
	})
}
