package httproute_test

import (
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// hintFleet is processes with their own clients, of which only some have OwnerHints, in virtual time.
type hintFleet struct {
	t       *testing.T
	cluster *lookuptest.Cluster
	network *raftnodetest.Network
	names   map[string]string // of the processes, by their numbers
}

// start starts a member, or a gateway if owned is empty. A member owns the kind with that name.
func (f *hintFleet) start(name, owned string, hasHints bool) {
	client, err := lookupclient.Open(f.cluster.Config(name))
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = client.Close() })
	router := &httproute.Router{Client: client, Transport: transportOn(f.network, name), OwnerHints: hasHints}
	identify := func(r *http.Request) placement.Identity {
		return placement.Identity{Kind: r.PathValue("kind"), Key: r.PathValue("key")}
	}
	handler := router.Forward(identify)
	if owned != "" {
		router.Member = f.cluster.Join(lookupclient.MemberConfig{
			Name: placement.MemberID(name), Address: name + ":80", Kinds: map[string]lookupclient.Kind{owned: {}},
		})
		handler = router.Handler(identify, func(w http.ResponseWriter, r *http.Request, _ *lookupclient.Activation) {
			respondAs(router, w, r)
		})
	}
	mux := http.NewServeMux()
	mux.Handle("/{kind}/{key}", handler)
	serveOn(f.t, f.network, name, &http.Server{Handler: mux})
	if hasHints { // even an error names the receiver
		number := f.get(name, "/no kind/1").Get("Berth-Receiver")
		if n, err := strconv.ParseInt(number, 10, 32); err != nil || n <= 0 || f.names[number] != "" {
			f.t.Fatalf("%s: got the number %q, want a new and positive one of 31 bits", name, number)
		}
		f.names[number] = name
	}
}

// respondAs responds in the way that the request's query names.
func respondAs(router *httproute.Router, w http.ResponseWriter, r *http.Request) {
	switch r.URL.RawQuery {
	case "error":
		http.Error(w, "failed", http.StatusInternalServerError)
	case "stream":
		w.Header().Set("Content-Type", "text/event-stream")
		w.(http.Flusher).Flush()
	case "upgrade":
		w.Header().Set("Connection", "Upgrade")
		w.Header().Set("Upgrade", "websocket")
		w.WriteHeader(http.StatusSwitchingProtocols)
		conn, _, _ := http.NewResponseController(w).Hijack()
		_ = conn.Close()
	case "forge": // it echoes what the client has sent
		for _, name := range []string{"Berth-Receiver", "Berth-Owner", "Berth-Hint"} {
			w.Header().Add(name, r.Header.Get(name))
		}
		fmt.Fprint(w, "forged")
	case "nested":
		call, _ := http.NewRequestWithContext(r.Context(), http.MethodGet, "/other/1", nil)
		resp, err := read(router.Do(placement.Identity{Kind: "other", Key: "1"}, call))
		if err != nil {
			panic(err)
		}
		maps.Copy(w.Header(), resp.header)
	}
}

func (f *hintFleet) get(name, path string) http.Header {
	req, _ := http.NewRequestWithContext(f.t.Context(), http.MethodGet, "http://"+name+":80"+path, nil)
	req.Header = http.Header{"Berth-Receiver": {"7"}, "Berth-Owner": {"7"}, "Berth-Hint": {" 7"}}
	if req.URL.RawQuery == "upgrade" {
		req.Header.Set("Connection", "Upgrade")
		req.Header.Set("Upgrade", "websocket")
	}
	resp, err := read(transportOn(f.network, "user").RoundTrip(req))
	if err != nil {
		f.t.Fatal(err)
	}
	return resp.header
}

// describe lists the hints of a response, with names in place of the numbers that it knows.
func (f *hintFleet) describe(header http.Header) (text string) {
	for _, name := range []string{"Receiver", "Owner", "Hint"} {
		for _, number := range header["Berth-"+name] {
			if process, isKnown := f.names[number]; isKnown {
				number = process
			}
			text += name + "=" + number + " "
		}
	}
	return text
}

func TestOwnerHints(t *testing.T) { synctest.Test(t, testOwnerHints) }

func testOwnerHints(t *testing.T) {
	f := &hintFleet{t: t, network: raftnodetest.NewNetwork(), names: map[string]string{}}
	f.cluster = lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	f.start("a", "hinted", true)
	f.start("b", "other", true)
	f.start("old", "plain", false)
	f.start("gateway", "", true)
	for _, tt := range []struct{ receiver, kind, want string }{
		{"a", "hinted", "Receiver=a Owner=a "},
		{"b", "hinted", "Receiver=b Owner=a "},
		{"gateway", "hinted", "Receiver=gateway Owner=a "},
		{"a", "plain", "Receiver=a "},
		{"old", "hinted", ""},
		{"old", "plain", ""},
	} {
		for _, way := range []string{"empty", "error", "stream", "upgrade", "forge", "nested"} {
			if way == "forge" && tt.receiver == "old" && tt.kind == "plain" {
				continue // without the setting, a handler may set any header
			}
			path := "/" + tt.kind + "/" + tt.receiver + way + "?" + way
			for _, request := range []string{"first", "second"} {
				if got := f.describe(f.get(tt.receiver, path)); got != tt.want {
					t.Errorf("%s request for %s at %s: got %q, want %q", request, path, tt.receiver, got, tt.want)
				}
			}
		}
	}
}
