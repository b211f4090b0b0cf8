package httpapi_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

func TestHTTP_PlaceLookupRemove(t *testing.T) {
	n := nodetest.StartTCPServer(t, "s1")
	c, _, leave := nodetest.JoinFileHost(t, nil, nil, n.GRPCAddr())
	defer leave()
	w := nodetest.HTTPOverTCP(t, n)
	const path = "/v1/placements/file/src/fmt/print.go"

	a := w.Get(path)
	if _, data := a.WantError(http.StatusNotFound, apiv1.ReasonNotPlaced); data["kind"] != "file" || data["key"] != "src/fmt/print.go" {
		t.Errorf("the error names %v, want the kind and key", data)
	}
	if a.Header.Get("Berth-Served-By") != "s1" || a.Header.Get("Retry-After") != "" {
		t.Errorf("got headers %v, want Berth-Served-By and no Retry-After", a.Header)
	}

	a = w.Do("POST", path+":place", "")
	if p := nodetest.Field(a.OK(), "placement"); nodetest.Field(p, "kind") != "file" || nodetest.Field(p, "key") != "src/fmt/print.go" || nodetest.Field(p, "phase") != "SETTLED" || nodetest.Field(p, "member") != "m1" ||
		nodetest.Field(p, "address") != "m1.example:9000" || !nodetest.IsPositive(nodetest.Field(p, "epoch")) || !nodetest.IsPositive(nodetest.Field(p, "incarnation")) || nodetest.Field(a.JSON(), "created") != true {
		t.Errorf("placed: got %s, want a new settled placement on m1", a.Body)
	}
	w.WantRead(a, "s1", "LEADER", "LEADER")
	epoch := nodetest.Field(a.JSON(), "placement", "epoch")

	a = w.Get(path)
	if nodetest.Field(a.OK(), "placement", "epoch") != epoch || nodetest.Field(a.JSON(), "placement", "draining") != nil {
		t.Errorf("looked up: %s, want the epoch %v and no field that is not set", a.Body, epoch)
	}
	for _, level := range []string{"LEASED", "LEADER", "STALE"} {
		w.WantRead(w.Get(path+"?level="+level), "s1", "LEADER", level)
	}
	w.Get(path + "?level=2").OK()
	w.Get(path + "?level=STALE&maxStaleness=5s&minIndex=1").OK()
	w.Get(path+"?maxStaleness=5s").WantError(http.StatusBadRequest, apiv1.ReasonInvalidArgument)
	w.Get(path+"?level=7").WantError(http.StatusBadRequest, apiv1.ReasonInvalidArgument)

	// Placing again returns the existing placement. curl -d sends this content type.
	a = w.Do("POST", path+":place", "{}", "Content-Type", "application/x-www-form-urlencoded")
	if nodetest.Field(a.OK(), "created") != nil || nodetest.Field(a.JSON(), "placement", "epoch") != epoch {
		t.Errorf("placed again: got %s, want the existing placement", a.Body)
	}

	_, data := w.Do("POST", path+":remove", `{"epoch":"1"}`).WantError(http.StatusConflict, apiv1.ReasonEpochMismatch)
	if data["epoch"] != epoch || data["member"] != "m1" {
		t.Errorf("the error names %v, want the epoch %v and m1", data, epoch)
	}
	a = w.Do("POST", path+":remove", fmt.Sprintf(`{"epoch":%q,"wait":"10s"}`, epoch))
	if nodetest.Field(a.OK(), "done") != true {
		t.Errorf("removed: got %s, want done", a.Body)
	}
	w.WantRead(a, "s1", "LEADER", "LEADER")
	w.Get(path).WantError(http.StatusNotFound, apiv1.ReasonNotPlaced)
	w.Do("POST", path+":remove", "").WantError(http.StatusNotFound, apiv1.ReasonNotPlaced)

	// A request is applied once, however often it is retried.
	const retry = `{"retry":{"requestId":"01JD3VXK5N8Y2T3B4C5D6E7F8G"}}`
	first := w.Do("POST", path+":place", retry)
	second := w.Do("POST", path+":place", retry)
	if nodetest.Field(first.OK(), "created") != true || nodetest.Field(second.OK(), "created") != true || nodetest.Field(first.JSON(), "placement", "epoch") != nodetest.Field(second.JSON(), "placement", "epoch") {
		t.Errorf("one request twice: got %s and %s, want the same new placement", first.Body, second.Body)
	}
	if p, err := c.Lookup(context.Background(), placement.Identity{Kind: "file", Key: "src/fmt/print.go"}); err != nil || fmt.Sprint(uint64(p.Epoch)) != nodetest.Field(first.JSON(), "placement", "epoch") {
		t.Errorf("by gRPC: got %+v, %v, want the same epoch", p, err)
	}
}

func TestHTTP_KeyEscaping(t *testing.T) {
	n := nodetest.StartTCPServer(t, "s1")
	c, _, leave := nodetest.JoinFileHost(t, nil, nil, n.GRPCAddr())
	defer leave()
	w := nodetest.HTTPOverTCP(t, n)
	for _, tt := range []struct{ path, key string }{
		{"src/fmt/print.go", "src/fmt/print.go"},
		{"a%2Fb", "a/b"},
		{"c%2fd", "c/d"},
		{"50%25", "50%"},
		{"%2541", "%41"},
		{"%252F", "%2F"},
		{"slash%2Fand%2541", "slash/and%41"},
		{"%E4%BD%A0%E5%A5%BD/%C3%A9", "你好/é"},
		{"x:place", "x:place"},
		{"x:remove", "x:remove"},
		{"y%3Aplace", "y:place"},
		{"a:b:c", "a:b:c"},
		{":", ":"},
		{"/two", "/two"},
		{"a//b", "a//b"},
		{"dir/", "dir/"},
		{"dir%2F", "dir/"},
		{"dir/:/", "dir/:/"},
		{"/", "/"},
		{"../up", "../up"},
		{"./here", "./here"},
		{"with%20space", "with space"},
		{"a+b", "a+b"},
		{"q%3Fx%23y%3Bz", "q?x#y;z"},
		{"a=b&c", "a=b&c"},
		{strings.Repeat("k", placement.KeyBytesMax), strings.Repeat("k", placement.KeyBytesMax)},
	} {
		a := w.Do("POST", "/v1/placements/file/"+tt.path+":place", "")
		if nodetest.Field(a.OK(), "placement", "key") != tt.key || nodetest.Field(a.JSON(), "created") != true {
			t.Errorf("place %q: %s, want the key %q", tt.path, a.Body, tt.key)
			continue
		}
		a = w.Get("/v1/placements/file/" + tt.path)
		if nodetest.Field(a.OK(), "placement", "key") != tt.key {
			t.Errorf("look up %q: %s, want the key %q", tt.path, a.Body, tt.key)
		}
		if p, err := c.Lookup(context.Background(), placement.Identity{Kind: "file", Key: tt.key}); err != nil || p.Identity.Key != tt.key {
			t.Errorf("%q by gRPC: got %+v, %v, want the same key", tt.key, p, err)
		}
		a = w.Do("POST", "/v1/placements/file/"+tt.path+":remove", "")
		if nodetest.Field(a.OK(), "done") != true {
			t.Errorf("remove %q: got %s, want done", tt.path, a.Body)
		}
	}
}

func TestHTTP_ErrorStatusAndReason(t *testing.T) {
	n := nodetest.StartTCPServer(t, "s1")
	_, _, leave := nodetest.JoinFileHost(t, nil, nil, n.GRPCAddr())
	defer leave()
	w := nodetest.HTTPOverTCP(t, n)
	long := strings.Repeat("k", placement.KeyBytesMax+1)
	for _, tt := range []struct {
		method, path, body string
		status             int
		reason             apiv1.Reason
		message            string
	}{
		{"GET", "/v1/placements/file/nobody", "", 404, apiv1.ReasonNotPlaced, "file/nobody is not placed"},
		{"POST", "/v1/placements/cart/42:place", "", 400, apiv1.ReasonNoEligibleMember, "none of the 1 members hosts the kind cart"},
		{"GET", "/v1/placements/bad%20kind/x", "", 400, apiv1.ReasonInvalidArgument, "a kind is an ASCII letter"},
		{"GET", "/v1/placements/file/" + long, "", 400, apiv1.ReasonInvalidArgument, "at most 512 are allowed"},
		{"POST", "/v1/placements/file/" + long + ":place", "", 400, apiv1.ReasonInvalidArgument, "at most 512 are allowed"},
		{"GET", "/v1/placements/file/a%00b", "", 400, apiv1.ReasonInvalidArgument, "control character U+0000 at byte 1"},
		{"GET", "/v1/placements/file/a%FFb", "", 400, apiv1.ReasonInvalidArgument, "UTF-8"},
		{"POST", "/v1/placements/file/a%FFb:place", "", 400, apiv1.ReasonInvalidArgument, "UTF-8"},
		{"GET", "/v1/placements/file/", "", 400, apiv1.ReasonInvalidArgument, "the key is empty"},
		{"POST", "/v1/placements/file/x:place", "{", 400, apiv1.ReasonInvalidArgument, ""},
		{"POST", "/v1/placements/file/x:place", "[]", 400, apiv1.ReasonInvalidArgument, ""},
		{"POST", "/v1/placements/file/x:place", `{"nonsense":1}`, 400, apiv1.ReasonInvalidArgument, "nonsense"},
		{"POST", "/v1/placements/file/x:place", `{"retry":{"requestId":"x"}}`, 400, apiv1.ReasonInvalidArgument, "nonzero ULID"},
		{"POST", "/v1/placements/file/x:remove", `{"wait":"11s"}`, 400, apiv1.ReasonInvalidArgument, "wait 11s"},
		{"POST", "/v1/placements/file/x:remove", `{"wait":"-1s"}`, 400, apiv1.ReasonInvalidArgument, "wait -1s"},
		{"POST", "/v1/placements/file/x:remove", `{"epoch":"-1"}`, 400, apiv1.ReasonInvalidArgument, ""},
		{"GET", "/v1/placements?pageSize=-1", "", 400, apiv1.ReasonInvalidArgument, ""},
		{"GET", "/v1/placements?phase=GONE", "", 400, apiv1.ReasonInvalidArgument, ""},
		{"GET", "/v1/placements?kind=%FF", "", 400, apiv1.ReasonInvalidArgument, "UTF-8"},
		{"GET", "/v1/placements?knid=file", "", 400, apiv1.ReasonInvalidArgument, `unknown parameter "knid"`},
		{"GET", "/v1/placements/file/x?kind=y&x=1", "", 400, apiv1.ReasonInvalidArgument, `unknown parameter "x"`},
		{"GET", "/v1/members?state=LIVE", "", 400, apiv1.ReasonInvalidArgument, `unknown parameter "state"`},
		{"POST", "/v1/placements/file/x:place", `{"near":{"member":"a b"}}`, 400, apiv1.ReasonInvalidArgument, "near: "},
		{"POST", "/v1/placements:batchPlace", `{"near":{"value":"a"}}`, 400, apiv1.ReasonInvalidArgument, "near: "},
		{"GET", "/v1/history/file/x?pageSize=1", "", 400, apiv1.ReasonInvalidArgument, `unknown parameter "pageSize"`},
		{"GET", "/v1/history/file/", "", 400, apiv1.ReasonInvalidArgument, "the key is empty"},
		{"POST", "/v1/history/file/x", "", 405, apiv1.ReasonInvalidArgument, "POST"},
		{"GET", "/v1/kinds?page=2", "", 400, apiv1.ReasonInvalidArgument, `unknown parameter "page"`},
		{"GET", "/v1/kinds?pageToken=a/b", "", 400, apiv1.ReasonInvalidArgument, "page token"},
		{"GET", "/v1/kinds/file", "", 405, apiv1.ReasonInvalidArgument, "GET"},
		{"PATCH", "/v1/kinds/file", "", 400, apiv1.ReasonInvalidArgument, "no setting is given"},
		{"PATCH", "/v1/kinds/bad%20kind", `{"attempts":1}`, 400, apiv1.ReasonInvalidArgument, "a kind is an ASCII letter"},
		{"PATCH", "/v1/kinds/file", `{"attempts":17}`, 400, apiv1.ReasonInvalidArgument, "attempts 17"},
		{"PATCH", "/v1/kinds/file", `{"attempts":300}`, 400, apiv1.ReasonInvalidArgument, "attempts 300"},
		{"PATCH", "/v1/kinds/file", `{"strategy":"protoactor-go"}`, 400, apiv1.ReasonInvalidArgument, `unknown strategy "protoactor-go": must be supported by all servers and one of balanced, least-loaded, `},
		{"PATCH", "/v1/kinds/file", `{"strategy":"a b"}`, 400, apiv1.ReasonInvalidArgument, "strategy: it has a space"},
		{"POST", "/v1/placements/file/x:place?wait=1s", "", 400, apiv1.ReasonInvalidArgument, `unknown parameter "wait"`},
		{"GET", "/v1/placements?kind=%zz", "", 400, apiv1.ReasonInvalidArgument, ""},
		{"GET", "/v1/placements?pageToken=x", "", 400, apiv1.ReasonInvalidArgument, "page token"},
		{"GET", "/v1/placements?pageToken=" + strings.Repeat("A", 38), "", 400, apiv1.ReasonIndexCompacted, "restart from the first page"},
		{"DELETE", "/v1/cluster/servers/nobody", "", 400, apiv1.ReasonInvalidArgument, `no server "nobody"`},
		{"DELETE", "/v1/cluster/servers/s1", "", 400, apiv1.ReasonInvalidArgument, "cannot transfer leadership"},
		{"POST", "/v1/cluster:transferLeadership", `{"to":"nobody"}`, 400, apiv1.ReasonInvalidArgument, "nobody"},
		{"POST", "/v1/cluster:transferLeadership", "", 400, apiv1.ReasonInvalidArgument, "no other voter"},
		{"GET", "/v1/nothing", "", 404, apiv1.ReasonInvalidArgument, "/v1/nothing"},
		{"GET", "/v1/placements/file", "", 400, apiv1.ReasonInvalidArgument, "the key is empty"},
		{"POST", "/v1/placements/file/:place", "", 405, apiv1.ReasonInvalidArgument, ""},
		{"POST", "/v1/placements/file/x/:place", "{", 400, apiv1.ReasonInvalidArgument, ""},
		{"POST", "/v1/placements/file/x/:place", `{"nonsense":1}`, 400, apiv1.ReasonInvalidArgument, "nonsense"},
		{"POST", "/v1/placements/cart/42/:place", "", 400, apiv1.ReasonNoEligibleMember, "none of the 1 members hosts the kind cart"},
		{"POST", "/v1/placements/file/x/:move", `{"to":"m1"}`, 404, apiv1.ReasonNotPlaced, ""},
		{"POST", "/v1/locks/x/:acquire", `{"session":"1","mode":"EXCLUSIVE"}`, 409, apiv1.ReasonLockLost, ""},
		{"POST", "/v1/locks/x/:release", `{"session":"1","token":"1"}`, 404, apiv1.ReasonLockNotFound, "x/"},
		{"POST", "/v1/locks/x/:break", `{}`, 404, apiv1.ReasonLockNotFound, "x/"},
		{"POST", "/v1/locks/x/:renew", `{"session":"1"}`, 409, apiv1.ReasonLockLost, ""},
		{"POST", "/v1/placements/file/x/:nothing", "", 405, apiv1.ReasonInvalidArgument, ""},
		{"DELETE", "/v1/placements/file/x", "", 405, apiv1.ReasonInvalidArgument, "removed with POST /v1/placements/file/x:remove"},
		{"PUT", "/v1/cluster", "", 405, apiv1.ReasonInvalidArgument, "PUT"},
		{"POST", "/v1/snapshot", "", 405, apiv1.ReasonInvalidArgument, "POST"},
		{"POST", "/v1/placements/file/x:place", `{"retry":{"requestId":"` + strings.Repeat("x", 5<<20) + `"}}`, 413, apiv1.ReasonInvalidArgument, "4194304 bytes"},
	} {
		a := w.Do(tt.method, tt.path, tt.body)
		if message, _ := a.WantError(tt.status, tt.reason); !strings.Contains(message, tt.message) {
			t.Errorf("%s: %q, want %q in it", a.Request, message, tt.message)
		}
	}
	if a := w.Get("/nothing"); a.Status != 404 || !strings.Contains(string(a.Body), "/v1/cluster") {
		t.Errorf("unknown path: got %d, %s, want 404 and a list of paths", a.Status, a.Body)
	}
	// A POST without :place must not be treated as a lookup.
	w.Do("POST", "/v1/placements/file/x", "{}", "Content-Type", "application/x-www-form-urlencoded").WantError(405, apiv1.ReasonInvalidArgument)
	w.Do("POST", "/v1/cluster/servers/s1", "", "Content-Type", "application/x-www-form-urlencoded", "X-HTTP-Method-Override", "DELETE").WantError(405, apiv1.ReasonInvalidArgument)
	// The server is unaffected.
	w.Get("/v1/cluster").OK()
}

func TestHTTP_BatchesAndLists(t *testing.T) {
	n := nodetest.StartTCPServer(t, "s1")
	_, _, leave := nodetest.JoinFileHost(t, nil, nil, n.GRPCAddr())
	defer leave()
	w := nodetest.HTTPOverTCP(t, n)

	a := w.Do("POST", "/v1/placements:batchPlace", `{"identities":[{"kind":"file","key":"a"},{"kind":"file","key":"b/c"},{"kind":"cart","key":"1"},{"kind":"bad kind","key":"1"},{"kind":"file","key":"a"}]}`)
	r := a.OK()
	if nodetest.Field(r, "results", "0", "created") != true || nodetest.Field(r, "results", "1", "placement", "key") != "b/c" || nodetest.Field(r, "results", "2", "error", "reason") != "NO_ELIGIBLE_MEMBER" ||
		nodetest.Field(r, "results", "3", "error", "reason") != "INVALID_ARGUMENT" || nodetest.Field(r, "results", "4", "placement", "epoch") != nodetest.Field(r, "results", "0", "placement", "epoch") {
		t.Errorf("batch: got %s, want two placements, two errors and a duplicate of the first", a.Body)
	}
	w.WantRead(a, "s1", "LEADER", "LEADER")
	a = w.Do("POST", "/v1/placements:batchLookup", `{"identities":[{"kind":"file","key":"a"},{"kind":"file","key":"z"}]}`)
	if nodetest.Field(a.OK(), "results", "0", "placement", "member") != "m1" || nodetest.Field(a.JSON(), "results", "1", "error", "reason") != "NOT_PLACED" || nodetest.Field(a.JSON(), "results", "1", "error", "metadata", "key") != "z" {
		t.Errorf("batch: got %s, want m1 for a, and NOT_PLACED for z", a.Body)
	}
	for i := range 5 {
		w.Do("POST", fmt.Sprintf("/v1/placements/file/%d:place", i), "").OK()
	}

	// All pages show the same snapshot, regardless of changes between them.
	var keys []string
	token, index := "", any(nil)
	for page := 0; page == 0 || token != ""; page++ {
		a := w.Get("/v1/placements?pageSize=3&pageToken=" + token)
		placements, _ := nodetest.Field(a.OK(), "placements").([]any)
		for _, p := range placements {
			key, _ := nodetest.Field(p, "key").(string)
			keys = append(keys, key)
		}
		if page == 0 {
			index = nodetest.Field(a.JSON(), "read", "index")
		} else if nodetest.Field(a.JSON(), "read", "index") != index {
			t.Errorf("page %d: got index %v, want the first page's %v", page, nodetest.Field(a.JSON(), "read", "index"), index)
		}
		token, _ = nodetest.Field(a.JSON(), "nextPageToken").(string)
		w.Do("POST", fmt.Sprintf("/v1/placements/file/later%d:place", page), "").OK()
	}
	slices.Sort(keys)
	if want := []string{"0", "1", "2", "3", "4", "a", "b/c"}; !slices.Equal(keys, want) {
		t.Errorf("the list has %q, want %q", keys, want)
	}

	for query, want := range map[string]int{
		"kind=file&pageSize=1000":  10,
		"kind=cart":                0,
		"member=m1&phase=SETTLED":  10,
		"member=m2":                0,
		"phase=PENDING":            0,
		"page_size=1000&kind=file": 10, // both spellings of a field's name
		"phase=TOMBSTONE":          0,
		"prefix=later":             3,
		"prefix=b%2Fc":             1,
		"prefix=later&kind=cart":   0,
		"unsettled=true":           0,
		"kind=file&member=m1&phase=3&pageSize=999": 10,
	} {
		a := w.Get("/v1/placements?" + query)
		if list, _ := nodetest.Field(a.OK(), "placements").([]any); len(list) != want || nodetest.Field(a.JSON(), "nextPageToken") != nil {
			t.Errorf("%s: %d placements, want %d on one page", query, len(list), want)
		}
	}
	a = w.Get("/v1/placements?pageSize=4&countMore=true")
	if nodetest.Field(a.OK(), "more") != "6" || nodetest.Field(a.JSON(), "moreAtLeast") != nil {
		t.Errorf("4 of 10: got %s, want exactly 6 more", a.Body)
	}
}

func TestHTTP_Kinds(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		w := nodetest.HTTP(t, c, c.Servers[0])
		a := w.Get("/v1/kinds")
		if k := nodetest.Field(a.OK(), "kinds", "0"); nodetest.Field(k, "name") != "file" || nodetest.Field(k, "strategy") != "rendezvous" || nodetest.Field(k, "attempts") != json.Number("3") || nodetest.Field(k, "members") != json.Number("1") {
			t.Errorf("a kind without settings: got %s, want the defaults", a.Body)
		}
		w.WantRead(a, "s1", "LEADER", "LEADER")

		// Fields that are not set keep their values.
		a = w.Do("PATCH", "/v1/kinds/file", `{"strategy":"prefer-local"}`)
		if k := nodetest.Field(a.OK(), "kind"); nodetest.Field(a.JSON(), "changed") != true || nodetest.Field(k, "strategy") != "prefer-local" || nodetest.Field(k, "attempts") != json.Number("3") || nodetest.Field(k, "members") != json.Number("1") {
			t.Errorf("set: got %s, want prefer-local and still 3 attempts", a.Body)
		}
		w.WantRead(a, "s1", "LEADER", "LEADER")
		a = w.Do("PATCH", "/v1/kinds/file", `{"attempts":5}`)
		if k := nodetest.Field(a.OK(), "kind"); nodetest.Field(k, "strategy") != "prefer-local" || nodetest.Field(k, "attempts") != json.Number("5") {
			t.Errorf("set: got %s, want still prefer-local and 5 attempts", a.Body)
		}
		a = w.Do("PATCH", "/v1/kinds/file", `{"attempts":5,"strategy":"prefer-local"}`)
		if nodetest.Field(a.OK(), "changed") != nil {
			t.Errorf("set again: got %s, want no change", a.Body)
		}
		retry := `{"strategy":"least-loaded","retry":{"requestId":"01JD3VXK5N8Y2T3B4C5D6E7F8G"}}`
		a = w.Do("PATCH", "/v1/kinds/later", retry)
		if nodetest.Field(a.OK(), "changed") != true {
			t.Errorf("set: got %s, want a change", a.Body)
		}
		a = w.Do("PATCH", "/v1/kinds/later", retry)
		if nodetest.Field(a.OK(), "changed") != true {
			t.Errorf("the same request again: got %s, want the first result", a.Body)
		}
		w.Do("PATCH", "/v1/kinds/other", retry).WantError(400, apiv1.ReasonInvalidArgument)

		a = w.Do("POST", "/v1/placements/file/near:place", `{"near":{"label":"zone","value":"a"}}`)
		if r := nodetest.Field(a.OK(), "placement", "reason"); r != "only-eligible" {
			t.Errorf("place: got %s, want the reason only-eligible", a.Body)
		}
		var names []string
		token := ""
		for page := 0; page == 0 || token != ""; page++ {
			a := w.Get("/v1/kinds?pageSize=1&pageToken=" + token)
			list, _ := nodetest.Field(a.OK(), "kinds").([]any)
			for _, k := range list {
				names = append(names, fmt.Sprint(nodetest.Field(k, "name"), " ", nodetest.Field(k, "strategy"), " ", nodetest.Field(k, "attempts")))
			}
			token, _ = nodetest.Field(a.JSON(), "nextPageToken").(string)
			if len(list) > 1 || page > 9 {
				t.Fatalf("page %d: got %s, want one kind on each of a few pages", page, a.Body)
			}
		}
		if want := []string{"file prefer-local 5", "later least-loaded 3"}; !slices.Equal(names, want) {
			t.Errorf("the kinds are %q, want %q", names, want)
		}
	})
}

// An operator blocks, drains and moves through the JSON API of a follower.
func TestHTTP_BlocksDrainsMoves(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		w := nodetest.HTTP(t, c, c.Others(l)[0])
		w.Do("POST", "/v1/placements/file/a:place", "{}").OK()
		a := w.Do("POST", "/v1/placements/file/a:move", `{"to":"m1"}`)
		if nodetest.Field(a.OK(), "done") != true || nodetest.Field(a.JSON(), "placement", "member") != "m1" {
			t.Errorf("move to the current owner: got %s, want done on m1", a.Body)
		}
		w.Do("POST", "/v1/placements/file/a:move", `{"to":"nobody"}`).WantError(404, apiv1.ReasonMemberUnknown)

		a = w.Do("POST", "/v1/blocks", `{"kind":"file","key":"a","reason":"poison","by":"ops","lasts":"3600s"}`)
		if b := nodetest.Field(a.OK(), "block"); nodetest.Field(a.JSON(), "changed") != true || nodetest.Field(b, "key") != "a" || nodetest.Field(b, "by") != "ops" || nodetest.Field(b, "until") == nil || nodetest.Field(a.JSON(), "placement", "draining") != true {
			t.Errorf("block: got %s, want the new block and a draining placement", a.Body)
		}
		for range 100 {
			a = w.Get("/v1/placements/file/a")
			if a.Status == 404 {
				break
			}
			time.Sleep(50 * time.Millisecond)
		}
		a.WantError(404, apiv1.ReasonNotPlaced)
		w.Do("POST", "/v1/placements/file/a:place", "{}").WantError(400, apiv1.ReasonIdentityBlocked)
		w.Do("POST", "/v1/blocks", `{"member":"m7"}`).OK()
		a = w.Get("/v1/blocks?pageSize=1")
		if nodetest.Field(a.OK(), "blocks", "0", "member") != "m7" || nodetest.Field(a.JSON(), "nextPageToken") == nil {
			t.Errorf("blocks: got %s, want m7 and a next page", a.Body)
		}
		a = w.Do("POST", "/v1/blocks:remove", `{"kind":"file","key":"a"}`)
		if nodetest.Field(a.OK(), "changed") != true {
			t.Errorf("unblock: got %s, want a change", a.Body)
		}
		w.Do("POST", "/v1/placements/file/a:place", "{}").OK()

		a = w.Do("POST", "/v1/members/m1:drain", "{}")
		if nodetest.Field(a.OK(), "member", "state") != "DRAINING" || nodetest.Field(a.JSON(), "changed") != true {
			t.Errorf("drain: got %s, want a change to DRAINING", a.Body)
		}
		w.Do("POST", "/v1/placements/file/b:place", "{}").WantError(400, apiv1.ReasonNoEligibleMember)
		a = w.Do("POST", "/v1/members/m1:drain", `{"off":true}`)
		if nodetest.Field(a.OK(), "member", "state") != "LIVE" {
			t.Errorf("undrain: got %s, want LIVE", a.Body)
		}
		a = w.Do("POST", "/v1/members/m1:expire", `{"wait":"10s"}`)
		if nodetest.Field(a.OK(), "done") != true || nodetest.Field(a.JSON(), "incarnations", "0") == nil {
			t.Errorf("expire: got %s, want done and the incarnation", a.Body)
		}
		a = w.Do("PATCH", "/v1/kinds/file", `{"settle":"on-place","require":{"zone":"a"},"memberCapacity":7,"confirmWithin":"2s"}`)
		if nodetest.Field(a.OK(), "kind", "settle") != "on-place" ||
			nodetest.Field(a.JSON(), "kind", "require", "zone") != "a" || nodetest.Field(a.JSON(), "kind", "memberCapacity") != json.Number("7") || nodetest.Field(a.JSON(), "kind", "confirmWithin") != "2s" {
			t.Errorf("set: got %s, want the given settings", a.Body)
		}
		a = w.Do("PATCH", "/v1/kinds/file", `{"noRequire":true,"memberCapacity":0,"confirmWithin":"0s"}`)
		if nodetest.Field(a.OK(), "kind", "require") != nil ||
			nodetest.Field(a.JSON(), "kind", "memberCapacity") != nil || nodetest.Field(a.JSON(), "kind", "confirmWithin") != nil || nodetest.Field(a.JSON(), "kind", "settle") != "on-place" {
			t.Errorf("unset: got %s, want only settle to remain", a.Body)
		}
	})
}

func TestHTTP_MembersClusterServerSnapshot(t *testing.T) {
	nodetest.WithMember(t, 1, func(c *raftnode.Config) { c.Version = "v1.2.3" }, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		n := c.Servers[0].Node
		w := nodetest.HTTP(t, c, c.Servers[0])
		w.Do("POST", "/v1/placements/file/a:place", "").OK()

		a := w.Get("/v1/members")
		if m := nodetest.Field(a.OK(), "members", "0"); nodetest.Field(m, "name") != "m1" || !nodetest.IsPositive(nodetest.Field(m, "incarnation")) || nodetest.Field(m, "state") != "LIVE" || nodetest.Field(m, "kinds", "0") != "file" ||
			nodetest.Field(m, "labels", "zone") != "a" || nodetest.Field(m, "settled") != json.Number("1") || nodetest.Field(m, "leaseLeft") == nil || nodetest.Field(m, "address") != "m1.example:9000" {
			t.Errorf("members: got %s, want the live m1 with its labels, lease and one placement", a.Body)
		}
		w.WantRead(a, "s1", "LEADER", "LEADER")

		a = w.Get("/v1/cluster")
		if c := a.OK(); nodetest.Field(c, "cluster") != n.Cluster() || nodetest.Field(c, "leader") != "s1" || nodetest.Field(c, "healthy") != true || nodetest.Field(c, "settled") != "1" || nodetest.Field(c, "membersLive") != json.Number("1") ||
			nodetest.Field(c, "servers", "0", "name") != "s1" || nodetest.Field(c, "servers", "0", "role") != "LEADER" || nodetest.Field(c, "servers", "0", "reachable") != true ||
			nodetest.Field(c, "servers", "0", "httpAddress") != n.HTTPAddr() || nodetest.Field(c, "servers", "0", "version") != "v1.2.3" || nodetest.Field(c, "problems") != nil {
			t.Errorf("cluster: got %s, want a healthy s1 with one member and one placement", a.Body)
		}
		w.WantRead(a, "s1", "LEADER", "LEADER")

		a = w.Get("/v1/server")
		if s := a.OK(); nodetest.Field(s, "name") != "s1" || nodetest.Field(s, "role") != "LEADER" || nodetest.Field(s, "leader") != "s1" || nodetest.Field(s, "cluster") != n.Cluster() || !nodetest.IsPositive(nodetest.Field(s, "index")) ||
			nodetest.Field(s, "grpcAddress") != n.GRPCAddr() || nodetest.Field(s, "raftAddress") != n.RaftAddr() || nodetest.Field(s, "incarnation") == nil || nodetest.Field(s, "digest") == nil {
			t.Errorf("server: got %s, want the leader s1 with its addresses, index and digest", a.Body)
		}

		a = w.Get("/v1/snapshot")
		v, err := snapshot.Decode(bytes.NewReader(a.Body))
		if err != nil || a.Header.Get("Content-Type") != "application/octet-stream" {
			t.Fatalf("snapshot: got %v, %v, want a valid file as application/octet-stream", err, a.Header)
		}
		if e, owner := v.Lookup(placement.Identity{Kind: "file", Key: "a"}); e.Phase != placement.Settled || owner == nil || owner.ID != "m1" {
			t.Errorf("the snapshot has %+v of %+v, want a settled placement on m1", e, owner)
		}
		if a := w.Get("/"); a.Status != 200 || !strings.Contains(string(a.Body), "berth server s1") {
			t.Errorf("index: got %d, %s, want 200 and the server's name", a.Status, a.Body)
		}
	})
}

func TestHTTP_ReportsForwarder(t *testing.T) {
	nodetest.WithMember(t, 3, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		l := c.Leader(nil)
		for _, s := range c.Servers {
			w := nodetest.HTTP(t, c, s)
			forwardedBy, readRole := any(nil), "LEADER"
			if s != l {
				forwardedBy, readRole = s.Name, "FOLLOWER"
			}
			key := "/v1/placements/file/by/" + s.Name
			for _, a := range []nodetest.Response{
				w.Do("POST", key+":place", ""),
				w.Do("POST", "/v1/placements:batchPlace", `{"identities":[{"kind":"file","key":"x"}]}`),
				w.Get("/v1/members"), w.Get("/v1/cluster"),
				w.Do("PATCH", "/v1/kinds/cart", `{"attempts":5}`),
				w.Do("POST", key+":remove", ""),
			} {
				if got := nodetest.Field(a.OK(), "read", "forwardedBy"); got != forwardedBy {
					t.Errorf("%s at %s: forwarded by %v, want %v", a.Request, s.Name, got, forwardedBy)
				}
				w.WantRead(a, l.Name, "LEADER", "LEADER")
				if got := a.Header.Get("Berth-Served-By"); got != s.Name {
					t.Errorf("%s at %s: got Berth-Served-By %q, want this server", a.Request, s.Name, got)
				}
			}
			w.Do("POST", "/v1/placements/file/x:place", "").OK()
			for _, a := range []nodetest.Response{
				w.Get("/v1/placements/file/x?level=LEADER"), w.Get("/v1/placements"), w.Get("/v1/kinds"),
				w.Do("POST", "/v1/placements:batchLookup", `{"identities":[{"kind":"file","key":"x"}],"level":"LEADER"}`),
			} {
				if got := nodetest.Field(a.OK(), "read", "forwardedBy"); got != nil {
					t.Errorf("%s at %s: forwarded by %v, want no forwarding", a.Request, s.Name, got)
				}
				w.WantRead(a, s.Name, readRole, "LEADER")
			}
			// The leader's error is passed through unchanged.
			w.Do("POST", "/v1/placements/cart/1:place", "").WantError(400, apiv1.ReasonNoEligibleMember)
		}
	})
}

func TestHTTP_OpenAPI(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		w := nodetest.HTTP(t, c, c.Leader(nil))
		a := w.Get("/openapi.json")
		paths, _ := a.OK()["paths"].(map[string]any)
		if a.Header.Get("Content-Type") != "application/json" || paths["/v1/snapshot"] == nil || paths["/v1/cluster"] == nil {
			t.Errorf("content type %q, %d paths, want JSON with /v1/snapshot and /v1/cluster", a.Header.Get("Content-Type"), len(paths))
		}
		if a := w.Get("/v1/snapshot"); a.Header.Get("Content-Type") != "application/octet-stream" {
			t.Errorf("the snapshot has the content type %q, want application/octet-stream", a.Header.Get("Content-Type"))
		}
	})
}

// The JSON API serves the stream with one line per message, and reports its errors.
func TestHTTP_WatchSendsJSONLines(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, client *lookupclient.Client) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		w := nodetest.HTTP(t, c, c.Servers[0])
		req, err := http.NewRequestWithContext(ctx, "GET", w.BaseURL+"/v1/placements:watch?snapshot=true&kind=file&types=PLACED&types=SETTLED", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := w.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		lines := bufio.NewScanner(resp.Body)
		line := ""
		// One line may hold events from two log indexes.
		for _, want := range []string{`"reset":{"why":"BEGIN"`, `"mark":{"index":`, `"events":[{"index":`, `"type":"SETTLED","kind":"file","key":"a b"`} {
			for !strings.Contains(line, want) {
				if !lines.Scan() {
					t.Fatalf("the stream ended before %s: %v", want, lines.Err())
				}
				line = lines.Text()
				if line == "" {
					t.Fatal("the stream has an empty line")
				}
			}
			var m struct{ Result map[string]any }
			if err := json.Unmarshal([]byte(line), &m); err != nil || m.Result == nil {
				t.Fatalf("%s: got %v, want JSON with a result", line, err)
			}
			if strings.Contains(want, "mark") {
				if _, _, err := client.Place(ctx, placement.Identity{Kind: "file", Key: "a b"}); err != nil {
					t.Fatal(err)
				}
			}
		}
		cancel()
		for path, want := range map[string]string{
			"/v1/placements:watch?sinse=1": "unknown parameter", "/v1/placements:watch?types=NONSENSE": "NONSENSE", "/v1/placements:watch?since=-1": "-1",
			"/v1/placements:watch?since=123456789": "does not exist yet", "/v1/placements:watch?types=3333": "unknown event type",
			"/v1/placements:watch?prefix=" + strings.Repeat("x", placement.KeyBytesMax+1): "invalid prefix", "/v1/placements:watch?kind=" + strings.Repeat("x", placement.KindBytesMax+1): "the kind has",
		} {
			if got := w.Get(path); got.Status != http.StatusBadRequest || !strings.Contains(string(got.Body), want) || !strings.Contains(string(got.Body), `"reason":"INVALID_ARGUMENT"`) {
				t.Errorf("%.60s: %d %v %s, want %q", path, got.Status, got.Header, got.Body, want)
			}
		}
		for _, want := range []string{"berth_watch_clients ", "berth_watch_events_sent_total ", "berth_watch_resets_total 0"} {
			if body := string(w.Get("/metrics").Body); !strings.Contains(body, want) {
				t.Errorf("the metrics have no %s", want)
			}
		}
	})
}
