//go:build linux

package agent

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/agent/keys"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

func (a *labAgent) alarmURL() string {
	return strings.TrimPrefix(a.process.Load().env[0], alarmVariable+"=")
}

// wantSet posts to the alarm endpoint, as the service would.
func (a *labAgent) wantSet(status int, body string) {
	a.lab.Helper()
	a.wantAlarmCall(status, http.MethodPost, body)
}

func (a *labAgent) wantAlarmCall(status int, method, body string) {
	a.lab.Helper()
	req, _ := http.NewRequest(method, a.alarmURL(), strings.NewReader(body))
	client := http.Client{Transport: &http.Transport{DialContext: a.lab.dialFrom(a.name), DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		a.lab.Error(err)
		return
	}
	defer func() { _ = resp.Body.Close() }()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != status {
		a.lab.Errorf("%.100s: got %d %q, want %d", body, resp.StatusCode, text, status)
	}
}

func alarmBody(epoch uint64, at any) string {
	return fmt.Sprintf(`{"kind":"doc","key":"1","epoch":"%d","at":%v}`, epoch, at)
}

func millisIn(d time.Duration) int64 { return time.Now().Add(d).UnixMilli() }

// startWithAlarms starts the agent with an alarm hook, activates doc/1, and returns its epoch.
func (a *labAgent) startWithAlarms(alarm func(http.ResponseWriter)) uint64 {
	var epoch atomic.Uint64
	a.config.Alarms, a.config.IdleTimeout = true, 2*time.Second
	a.hook = func(w http.ResponseWriter, name string, body hookRequest) {
		a.lab.record(name)
		switch name {
		case "activate":
			epoch.Store(body.Epoch)
			a.wantSet(http.StatusBadRequest, alarmBody(body.Epoch, millisIn(0)))
		case "alarm":
			alarm(w)
		}
	}
	a.start().want(200, "PUT", "/docs/1")
	return epoch.Load()
}

func TestAlarm_BadRequests(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.HookTimeout = time.Second
		epoch, now := a.startWithAlarms(func(http.ResponseWriter) {}), millisIn(0)
		for _, at := range []any{now / 1000, now * 1000, 0, -1, "null", "1e300", `"2030-01-01"`} {
			a.wantSet(http.StatusBadRequest, alarmBody(epoch, at))
		}
		valid := alarmBody(epoch, now)
		for _, body := range []string{"", "{}", "null", "[]", valid + "x", valid + strings.Repeat(" ", alarmBytesMax)} {
			a.wantSet(http.StatusBadRequest, body)
		}
		a.wantSet(http.StatusConflict, alarmBody(epoch+1, now))
		if status, _ := l.request("POST", a.alarmURL()+"x"); status != http.StatusNotFound {
			l.Errorf("another path: got %d, want 404", status)
		}
		l.cluster.Cut("a1", "s1")
		a.wantSet(http.StatusServiceUnavailable, alarmBody(epoch, millisIn(time.Hour)))
		l.cluster.Heal()
		time.Sleep(3 * time.Second)
		a.wantSet(http.StatusConflict, valid)
		l.wantCount("alarm", 0)
	})
}

func TestAlarm_StatusOfRejections(t *testing.T) {
	for reason, want := range map[apiv1.Reason]int{apiv1.ReasonLimitReached: 429, apiv1.ReasonUnsupportedVersion: 501} {
		if got := alarmStatus(&lookupclient.Error{Reason: reason}); got != want {
			t.Errorf("%s: got %d, want %d", reason, got, want)
		}
	}
}

// The alarm of a released key is repeated until the hook responds with null.
func TestAlarm_OnlyNullEnds(t *testing.T) {
	runLab(t, func(l *lab) {
		zeroTime := fmt.Sprintf(`{"next":%d}`, time.Time{}.UnixMilli())
		later := fmt.Sprintf(`{"next":%d.5}`, millisIn(20*time.Second))
		responses := []string{`{"next":null}`, "", "{}", `{"next":0}`, zeroTime, later, `{"next": null}`}
		a := l.newAgent("a1")
		epoch := a.startWithAlarms(func(w http.ResponseWriter) {
			n := min(l.count("alarm"), len(responses))
			if n == 1 {
				w.WriteHeader(http.StatusNotFound)
			}
			_, _ = io.WriteString(w, responses[n-1])
		})
		a.wantSet(http.StatusNoContent, alarmBody(epoch, millisIn(4*time.Second)))
		time.Sleep(17 * time.Second)
		l.wantOrder("deactivate", "alarm")
		l.wantCount("alarm", len(responses)-1)
		time.Sleep(10 * time.Second)
		l.wantCount("alarm", len(responses))
	})
}

func TestAlarm_Delete(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		epoch := a.startWithAlarms(func(http.ResponseWriter) {})
		a.wantSet(http.StatusNoContent, alarmBody(epoch, millisIn(time.Second)))
		a.wantAlarmCall(http.StatusConflict, http.MethodDelete, alarmBody(epoch+1, 0))
		a.wantAlarmCall(http.StatusNoContent, http.MethodDelete, fmt.Sprintf(`{"kind":"doc","key":"1","epoch":"%d"}`, epoch))
		time.Sleep(3 * time.Second)
		l.wantCount("alarm", 0)
	})
}

func TestAlarm_CrashesService(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		epoch := a.startWithAlarms(func(http.ResponseWriter) { a.process.Load().crash() })
		first := a.alarmURL()
		a.wantSet(http.StatusNoContent, alarmBody(epoch, millisIn(time.Second)))
		l.await("a block", func() bool {
			time.Sleep(time.Second)
			resp, _ := apiv1.NewBlocksClient(l.cluster.Client().Conn()).ListBlocks(l.Context(), &apiv1.ListBlocksRequest{})
			return len(resp.GetBlocks()) == 1
		})
		if a.alarmURL() == first {
			l.Error("the service has the same URL after a restart")
		}
		l.await("the agent to be ready", a.isReady)
	})
}

// serveAlarms makes the service set an alarm in each request of a client, and record each hook with
// its headers.
func (a *labAgent) serveAlarms() {
	a.config.Alarms, a.config.IdleTimeout = true, 2*time.Second
	a.serve = func(_ http.ResponseWriter, req *http.Request) {
		key, epoch := path.Base(req.URL.Path), req.Header.Get(headerEpoch)
		body := fmt.Sprintf(`{"kind":"doc","key":%q,"epoch":%q,"at":%d}`, key, epoch, millisIn(5*time.Second))
		a.wantSet(http.StatusNoContent, body)
	}
	a.inspectHook = func(req *http.Request, body hookRequest) {
		hasEpoch := req.Header.Get(headerEpoch) == fmt.Sprint(body.Epoch)
		a.lab.record("hook", req.URL.Path, fmt.Sprint(req.Header[headerIdentity], hasEpoch))
	}
	a.hook = func(w http.ResponseWriter, _ string, _ hookRequest) { _, _ = io.WriteString(w, `{"next":null}`) }
}

// The key is released before its alarm is due.
func TestAlarm_WithoutHooks(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Hooks, a.config.Pass = "", []string{"/"}
		a.serveAlarms()
		a.start().want(200, "PUT", "/docs/a%2541")
		for _, hook := range []string{"/berth/alarm", "/Berth/alarm", "//berth/%61larm"} {
			a.want(http.StatusNotFound, "POST", hook)
		}
		time.Sleep(10 * time.Second)
		a.stop()
		l.wantCount("hook /berth/alarm [doc/a%2541] true", 1)
		l.wantCount("hook", 1)
	})
}

// Middleware that checks the headers would refuse activate, before which the service has no such key.
func TestAlarm_OnlyHookWithHeaders(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.serveAlarms()
		a.start().want(200, "PUT", "/docs/1")
		time.Sleep(10 * time.Second)
		l.wantOrder("hook /berth/activate [] false", "hook /berth/start [] false", "hook /berth/deactivate [] false",
			"hook /berth/alarm [doc/1] true")
	})
}

// Without hooks, only Kind.Run records a key, and the key's first request does not wait for it.
func TestAlarm_SetBeforeRun(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.config.Hooks = ""
		a.serveAlarms()
		a.start().want(200, "PUT", "/docs/1")
		for activation := range maps.Collect(a.keys.All) {
			a.keys.Set(activation, keys.Dropped) // the table is now as before Run
		}
		a.want(200, "PUT", "/docs/1")
	})
}
