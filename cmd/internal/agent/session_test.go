//go:build linux

package agent

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/lookuptest"
)

// newSessionAgent prepares a scripted agent whose keys are cookies.
func (l *lab) newSessionAgent(name string) *labAgent {
	a := l.newScriptedAgent(name)
	a.config.Routes = []string{"doc=/ Cookie:sid={key?}"}
	a.config.Create = []string{"doc=POST /{path...} Set-Cookie:sid={key}"}
	a.config.Pass, a.config.Release = nil, nil
	a.config.IdleTimeout = 30 * time.Second
	scripted := a.serve
	a.serve = func(w http.ResponseWriter, req *http.Request) {
		w.Header()["Set-Cookie"] = req.URL.Query()["set"]
		scripted(w, req)
	}
	return a
}

// setCookie sends a request with the session old, if any, to which the service responds with a cookie.
func (a *labAgent) setCookie(status int, old, cookie string) {
	a.lab.Helper()
	var header []string
	if old != "" {
		header = []string{"Cookie", "sid=" + old}
	}
	a.want(status, "POST", fmt.Sprintf("/login?status=%d&set=%s", status, url.QueryEscape("sid="+cookie)), header...)
}

func TestSession_EndsWithItsCookie(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newSessionAgent("a1").start()
		a.setCookie(200, "stale", "1")
		l.wantOwner("stale", "")
		a.setCookie(200, "1", "2")
		l.wantOwner("1", "")
		a.setCookie(200, "2", "; Max-Age=0; Path=/other")
		l.wantOwner("2", "a1")
		a.want(200, "GET", "/logout?set=sid%3D%3BMax-Age%3D0", "Cookie", "sid=2")
		l.wantOwner("2", "")

		a.setCookie(200, "", "shared")
		a.setCookie(200, "", "shared")
		a.setCookie(200, "shared", "3; Max-Age=20")
		time.Sleep(15 * time.Second)
		a.setCookie(200, "3", "3; Max-Age=20")
		time.Sleep(15 * time.Second)
		l.wantOwner("3", "a1")
		time.Sleep(15 * time.Second)
		l.wantOwner("3", "")
		l.wantOwner("shared", "a1")
	})
}

func TestSession_CreatedByRejection(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newSessionAgent("a1")
		a.config.Member.Capacity = 4
		a.start()
		for i := range 6 {
			a.setCookie(401, "", fmt.Sprint(i))
		}
		l.wantOwner("1", "a1")
		a.setCookie(200, "", "user")
		a.want(200, "GET", "/page", "Cookie", "sid=0")
		time.Sleep(a.config.IdleTimeout)
		l.wantOwner("0", "a1")
		l.wantOwner("1", "")
	})
}

func TestSession_RenewedOnFullCopy(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newSessionAgent("a1")
		a.config.Member.Capacity = 3
		a.start()
		l.newSessionAgent("a2").start()
		for _, key := range []string{"0", "b", "c", "d"} {
			a.setCookie(200, "", key)
		}
		for i := range 5 {
			a.setCookie(200, fmt.Sprint(i), fmt.Sprint(i+1))
		}
		l.wantOwner("5", "a1")
	})
}

// The cluster counts a replaced key until its release has committed, however long that takes.
func TestSession_RenewedDuringSlowRelease(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newSessionAgent("a1")
		a.config.Member.Capacity = 2
		a.handle = func(_ context.Context, what, key string) int {
			if what == "deactivate" && key == "0" {
				l.cluster.Cut("a1", "s1")
				time.AfterFunc(time.Second, l.cluster.Heal)
			}
			return http.StatusOK
		}
		a.config.Hooks = "/berth"
		a.start().setCookie(200, "", "0")
		l.newSessionAgent("a2").start()
		a.setCookie(200, "0", "1")
		a.setCookie(200, "1", "2")
		l.wantOwner("2", "a1")
	})
}

func TestSession_RenewedOnLingeringCopy(t *testing.T) {
	runLab(t, func(l *lab) {
		a, other := l.newSessionAgent("a1"), l.newSessionAgent("a2").start()
		a.config.Member.Linger = time.Hour
		a.start().setCookie(200, "", "1")
		a.shutDown()
		time.Sleep(15 * time.Second)
		other.setCookie(200, "1", "2")
		l.wantOwner("2", "a1")
		a.setCookie(200, "", "new")
		l.wantOwner("new", "a2")
		for i := range 6 {
			other.setCookie(200, fmt.Sprint("stale", i), fmt.Sprint("fresh", i))
			l.wantOwner(fmt.Sprint("fresh", i), "a2")
		}
		l.awaitEvent("a1 SIGTERM") // long before the linger has passed
	})
}

func TestSession_LoginWaitsThroughOutage(t *testing.T) {
	runLabWith(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute}, func(l *lab) {
		a := l.newSessionAgent("a1").start()
		a.setCookie(200, "", "1")
		l.cluster.Cut("a1", "s1")
		time.AfterFunc(20*time.Second, l.cluster.Heal)
		a.setCookie(200, "1", "2")
		l.wantOwner("2", "a1")
	})
}
