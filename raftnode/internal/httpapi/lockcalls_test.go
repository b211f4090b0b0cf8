package httpapi_test

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// Every server accepts every lock call and forwards it to the leader. The JSON matches the gRPC
// messages.
func TestHTTP_LocksOnEveryServer(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		var last string
		for _, s := range c.Servers {
			w := nodetest.HTTP(t, c, s)
			name := "jobs/" + s.Name + " nightly"
			path := "/v1/locks/" + url.PathEscape(name)
			w.Get(path).WantError(404, apiv1.ReasonLockNotFound)
			a := w.Do("POST", path+":acquire", `{"holder":"curl","ttl":"20s"}`).OK()
			session, token := fmt.Sprint(a["session"]), fmt.Sprint(a["token"])
			if a["held"] != true || a["name"] != name || a["ttl"] != "20s" || !nodetest.IsPositive(a["token"]) || !nodetest.IsPositive(a["session"]) {
				t.Errorf("acquired: got %v, want the lock with its name, TTL, token and session", a)
			}
			if len(token) < len(last) || len(token) == len(last) && token <= last {
				t.Errorf("got token %s, want more than %s", token, last)
			}
			last = token
			_, data := w.Do("POST", path+":acquire", `{"holder":"another"}`).WantError(400, apiv1.ReasonLockHeld)
			if data["holder"] != "curl" || data["session"] != session || data["token"] != token || data["lock"] != name {
				t.Errorf("held: got %v, want the holder, session, token and name", data)
			}
			got := w.Get(path).OK()
			if nodetest.Field(got, "lock", "claims", "0", "holder") != "curl" || nodetest.Field(got, "lock", "claims", "0", "held") != true || nodetest.Field(got, "lock", "claims", "0", "mode") != "EXCLUSIVE" || nodetest.Field(got, "read", "role") != "LEADER" {
				t.Errorf("get: got %v, want curl's exclusive claim, from the leader", got)
			}
			if list := w.Get("/v1/sessions?pageSize=1000").OK(); nodetest.Field(list, "sessions", "0", "holder") != "curl" || nodetest.Field(list, "sessions", "1") != nil {
				t.Errorf("got sessions %v, want only that of the holder", list)
			}
			w.Do("POST", path+":renew", `{"token":"`+token+`"}`).WantError(400, apiv1.ReasonInvalidArgument)
			if r := w.Do("POST", path+":renew", `{"session":"`+session+`"}`).OK(); r["ttl"] != "20s" || r["token"] != token {
				t.Errorf("renewed: got %v, want the same TTL and token", r)
			}
			w.Do("POST", "/v1/sessions/"+session+":keep", "{}").OK()
			b := w.Do("POST", path+":break", "{}").OK()
			if b["changed"] != true || nodetest.Field(b, "lock", "claims", "0", "lost") != "BROKEN" || b["freeIn"] == nil {
				t.Errorf("broken: got %v, want a change, a BROKEN claim and freeIn", b)
			}
			if k := w.Do("POST", "/v1/sessions/"+session+":keep", "{}").OK(); nodetest.Field(k, "lost", "0", "name") != name || nodetest.Field(k, "lost", "0", "token") != token {
				t.Errorf("kept: got %v, want the broken lock as lost", k)
			}
			w.Do("POST", path+":renew", `{"session":"`+session+`"}`).WantError(409, apiv1.ReasonLockLost)
			w.Do("POST", path+":acquire", `{"session":"`+session+`"}`).WantError(409, apiv1.ReasonLockLost)
			w.Do("POST", path+":release", `{"session":"`+session+`"}`).OK()
			w.Do("POST", path+":release", `{"session":"`+session+`"}`).WantError(404, apiv1.ReasonLockNotFound)
			w.Do("DELETE", "/v1/sessions/"+session, "").OK()
			w.Do("DELETE", "/v1/sessions/"+session, "").WantError(409, apiv1.ReasonLockLost)
			w.Get("/v1/locks?nonsense=1").WantError(400, apiv1.ReasonInvalidArgument)
		}
	})
}

// A call without a deadline, such as an HTTP call, waits for as long as it requested.
func TestHTTP_LockWaitWithoutDeadline(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		for _, s := range []*raftnodetest.Server{l, c.Others(l)[0]} {
			w := nodetest.HTTP(t, c, s)
			first := w.Do("POST", "/v1/locks/one:acquire", `{"holder":"first","ttl":"200s"}`).OK()
			for _, wait := range []time.Duration{5 * time.Second, 50 * time.Second} {
				begin := time.Now()
				w.Do("POST", "/v1/locks/one:acquire", fmt.Sprintf(`{"holder":"second","wait":"%ds"}`, wait/time.Second)).WantError(400, apiv1.ReasonLockHeld)
				if took := time.Since(begin); took < wait || took > wait+time.Second {
					t.Errorf("%s timed out after %v, want %v", s.Name, took, wait)
				}
			}
			w.Do("DELETE", fmt.Sprint("/v1/sessions/", first["session"]), "").OK()
		}
	})
}
