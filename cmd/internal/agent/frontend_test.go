//go:build linux

package agent

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/cmd/internal/agent/routes"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// newScriptedAgent prepares an agent without hooks. The query of a request sets the service's
// response, whose body is the agent's name and the request's body.
func (l *lab) newScriptedAgent(name string) *labAgent {
	a := l.newAgent(name)
	a.config.Hooks = ""
	a.config.Pass = []string{"/lobby"}
	a.config.Create = []string{"doc=POST /docs Id:{key}"}
	a.config.Release = []string{"DELETE /docs/{key}"}
	a.serve = func(w http.ResponseWriter, req *http.Request) {
		query := req.URL.Query()
		body, _ := io.ReadAll(req.Body)
		wait, _ := time.ParseDuration(query.Get("wait"))
		time.Sleep(wait)
		w.Header()["Id"], w.Header()[keys.HeaderRelease] = query["id"], query["release"]
		if query.Has("cut") {
			w.Header().Set("Content-Length", "100")
		}
		if status, err := strconv.Atoi(query.Get("status")); err == nil {
			w.WriteHeader(status)
		}
		_, _ = io.WriteString(w, name+string(body))
	}
	return a
}

// wantOwner checks the owner of a document a second from now. It is "" for none.
func (l *lab) wantOwner(key string, want placement.MemberID) {
	l.Helper()
	time.Sleep(time.Second)
	if p, err := l.cluster.Client().Lookup(l.Context(), placement.Identity{Kind: "doc", Key: key}); p.Member != want {
		l.Errorf("doc/%s: got the owner %q (%v), want %q", key, p.Member, err, want)
	}
}

func TestCreate(t *testing.T) {
	runLab(t, func(l *lab) {
		a1, a2 := l.newScriptedAgent("a1"), l.newScriptedAgent("a2").start()
		a1.config.IdleTimeout, a1.config.CreatedIdleTimeout = time.Second, time.Minute
		a1.start()
		for i := range 10 {
			a1.want(200, "POST", fmt.Sprint("/docs?id=", i))
			a2.want(404, "GET", fmt.Sprint("/docs/", i, "?status=404"))
			l.wantOwner(fmt.Sprint(i), "a1")
		}
		a1.want(200, "POST", "/docs?id=0")
		a2.want(502, "POST", "/docs?id=0")
		a1.want(502, "POST", "/docs?id="+strings.Repeat("k", placement.KeyBytesMax+1))
		a1.want(403, "POST", "/docs?id=denied&status=403")
		time.Sleep(a1.config.IdleTimeout)
		l.wantOwner("denied", "")
		a2.want(409, "POST", "/docs?id=0&status=409")

		time.Sleep(40 * time.Second)
		a2.want(200, "GET", "/docs/0")
		time.Sleep(40 * time.Second)
		l.wantOwner("0", "a1")
		l.wantOwner("1", "")
	})
}

func TestCreate_SkipsCopiesThatCannotOwn(t *testing.T) {
	runLab(t, func(l *lab) {
		a1, a2 := l.newScriptedAgent("a1"), l.newScriptedAgent("a2").start()
		a1.config.Member.Capacity = 1
		a1.start().want(200, "POST", "/docs?id=1")
		l.wantOwner("1", "a1")
		a1.want(200, "POST", "/docs?id=2")
		l.wantOwner("2", "a2")

		members := apiv1.NewMembersClient(l.cluster.Client().Conn())
		if _, err := members.CordonMember(l.Context(), &apiv1.CordonMemberRequest{Name: "a2"}); err != nil {
			l.Fatal(err)
		}
		time.Sleep(time.Second)
		a2.want(503, "POST", "/docs?id=3")
		l.wantOwner("1", "a1")

		l.newScriptedAgent("a3").start()
		time.Sleep(time.Second)
		transport := &http.Transport{DialContext: l.dialFrom("user"), DisableKeepAlives: true}
		for i := range 20 { // a1 declines about half of them
			resp, err := (&http.Client{Transport: transport}).Post(fmt.Sprint("http://a2:8080/docs?id=n", i), "", strings.NewReader(" body"))
			if err != nil {
				l.Fatal(err)
			}
			if got, _ := io.ReadAll(resp.Body); string(got) != "a3 body" {
				l.Errorf("got %q, want a3 to get the body", got)
			}
			_ = resp.Body.Close()
		}
	})
}

func TestKeyless_Shutdown(t *testing.T) {
	runLab(t, func(l *lab) {
		a1 := l.newScriptedAgent("a1")
		a1.config.Member.Linger, a1.config.IdleTimeout = time.Hour, 10*time.Second
		a1.exitTime = 5 * time.Second
		a1.start()
		l.newScriptedAgent("a2").start()
		var running sync.WaitGroup
		running.Go(func() { a1.want(200, "POST", "/docs?id=slow&wait=3s") })
		time.Sleep(time.Second)
		a1.shutDown()
		time.Sleep(time.Second)
		a1.want(200, "POST", "/docs?id=late")
		running.Wait()
		l.wantOwner("slow", "a1")
		l.wantOwner("late", "a2")

		l.awaitEvent("a1 SIGTERM") // long before the linger has passed
		if got := a1.want(200, "GET", "/lobby"); got != "a2" {
			l.Errorf("got a response of %q, want one of a2", got)
		}
	})
}

func TestRelease(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newScriptedAgent("a1")
		a.config.Member.Capacity = 1 // so a rejected key must make room
		a.start()
		for _, step := range []struct {
			method, key, query string
			status             int
			owner              placement.MemberID
		}{
			{"GET", "1", "", 401, ""},
			{"OPTIONS", "1", "", 204, ""},
			{"GET", "1", "", 200, "a1"},
			{"DELETE", "1", "", 401, "a1"},
			{"DELETE", "1", "", 204, ""},
			{"GET", "1", "", 404, ""},
			{"GET", "2", "", 500, "a1"},
			{"GET", "2", "release=true", 200, ""},
			{"GET", "3", "", 429, "a1"},
			{"DELETE", "3", "", 204, ""},
		} {
			a.want(step.status, step.method, fmt.Sprintf("/docs/%s?status=%d&%s", step.key, step.status, step.query))
			l.wantOwner(step.key, step.owner)
		}

		var running sync.WaitGroup
		running.Go(func() { a.want(200, "POST", "/docs/busy?wait=2s") })
		time.Sleep(time.Second)
		a.want(401, "GET", "/docs/busy?status=401")
		running.Wait()
		l.wantOwner("busy", "a1")
	})
}

// A rejection can leave state, such as a count of wrong PINs.
func TestRelease_RejectedKeysStayWhileThereIsRoom(t *testing.T) {
	for _, ofKind := range []bool{false, true} {
		runLab(t, func(l *lab) {
			a := l.newScriptedAgent("a1")
			if !ofKind {
				a.config.Member.Capacity = 4
			} else if _, err := l.cluster.Client().SetKind(l.Context(), "doc", lookupclient.KindUpdate{MemberCapacity: new(4)}); err != nil {
				l.Fatal(err)
			}
			a.config.Routes = append(a.config.Routes, "other=/other/{key}")
			a.start()
			for i := 0; ofKind && i < 5; i++ {
				a.want(200, "PUT", fmt.Sprint("/other/", i))
			}
			for _, key := range []string{"a", "b", "c", "a", "d"} {
				a.want(401, "POST", "/docs/"+key+"?status=401")
				l.wantOwner("a", "a1")
			}
			l.wantOwner("b", "")
			var burst sync.WaitGroup
			for i := range 4 {
				burst.Go(func() { a.want(200, "PUT", fmt.Sprint("/docs/", i)) })
			}
			burst.Wait()
			time.Sleep(5 * time.Second)
			begin := time.Now()
			if a.want(503, "PUT", "/docs/4"); time.Since(begin) > 3*time.Second {
				l.Errorf("a full agent responded after %v, want at most 3s", time.Since(begin))
			}
		})
	}
}

func TestRelease_RejectedKeysMakeRoomForCreations(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newScriptedAgent("a1")
		a.config.Member.Capacity = 4
		a.start()
		for _, key := range []string{"a", "b", "c"} {
			a.want(401, "POST", "/docs/"+key+"?status=401")
			l.wantOwner(key, "a1")
		}
		var burst sync.WaitGroup
		for i := range 4 {
			burst.Go(func() { a.want(200, "POST", fmt.Sprint("/docs?wait=10ms&id=", i)) })
		}
		burst.Wait()
	})
}

func TestRequestMetrics(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newScriptedAgent("a1").start()
		a.want(200, "GET", "/docs/1")
		a.want(0, "GET", "/docs/1?cut")
		conn, err := l.dialFrom("user")(context.Background(), "", a.config.Listen)
		if err != nil {
			l.Fatal(err)
		}
		check := func(series ...string) {
			time.Sleep(time.Second)
			_, metrics := l.request("GET", "http://"+a.config.AdminListen+"/metrics")
			for _, want := range series {
				if !strings.Contains(metrics, "berth_agent_"+want+"\n") || strings.Contains(metrics, "berth_agent_errors_total{") {
					l.Fatalf("got %s\nwant %s, and no errors", metrics, want)
				}
			}
		}
		_, _ = io.WriteString(conn, "GET /docs/1?wait=5s HTTP/1.1\r\nHost: a\r\n\r\n")
		check("waiting_requests 1", "request_duration_seconds_count 2", "service_duration_seconds_count 2")
		_ = conn.Close()
		check("waiting_requests 0", "cut_responses_total 1")
	})
}

func TestAccessLog_OmitsSecrets(t *testing.T) {
	var log strings.Builder
	x := &access{
		ResponseWriter: httptest.NewRecorder(),
		report:         newReporter(slog.New(slog.NewTextHandler(&log, nil))),
		req:            httptest.NewRequest("GET", "/a%0Ab?token=secret", nil),
		target:         routes.Target{ID: placement.Identity{Kind: "user", Key: "secret"}, Secret: true},
		returned:       true,
	}
	x.start()
	_, _ = io.WriteString(x, "hello")
	x.finish(true)
	const want = "method=GET path=/a%0Ab kind=user key=- status=200 bytes=5 cut=false"
	if got := log.String(); !strings.Contains(got, want) || strings.Contains(got, "secret") {
		t.Errorf("got %q, want %q and no secret", got, want)
	}
}
