//go:build linux

package agent

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// hints returns the values of Berth-Receiver and Berth-Owner in the response to a GET.
func (a *labAgent) hints(path string, header http.Header) [2]string {
	a.lab.Helper()
	req, _ := http.NewRequestWithContext(a.lab.Context(), http.MethodGet, "http://"+a.config.Listen+path, nil)
	req.Header = header
	resp, err := (&http.Transport{DialContext: a.lab.dialFrom("user"), DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		a.lab.Fatal(err)
	}
	_ = resp.Body.Close()
	return [2]string{strings.Join(resp.Header[headerReceiver], ","), strings.Join(resp.Header[headerOwner], ",")}
}

// forgeHints is a service that sets both hints itself, also in the handshake of a WebSocket.
func forgeHints(w http.ResponseWriter, req *http.Request) {
	w.Header().Set(headerReceiver, "7")
	w.Header().Set(headerOwner, "7")
	if isWebSocket(req) {
		w.Header().Set("Connection", "Upgrade")
		w.Header().Set("Upgrade", "websocket")
		w.WriteHeader(http.StatusSwitchingProtocols)
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_ = conn.Close()
		}
	}
}

func TestOwnerHints(t *testing.T) {
	runLab(t, func(l *lab) {
		start := func(name string, hasHints bool) *labAgent {
			a := l.newAgent(name)
			a.config.Hooks, a.config.Pass, a.config.OwnerHints = "", []string{"/lobby"}, hasHints
			a.serve = forgeHints
			return a.start()
		}
		old := start("old", false)
		old.want(200, "GET", "/docs/on-old")
		owner := start("owner", true)
		key := 0
		for owner.hints(fmt.Sprint("/docs/", key), http.Header{})[1] == "" {
			key++
		}
		path := fmt.Sprint("/docs/", key)
		other := start("other", true)
		ofOwner, ofOther := owner.hints(path, http.Header{})[0], other.hints(path, http.Header{})[0]
		if ofOwner == ofOther || slices.Contains([]string{"", "7"}, ofOwner) {
			l.Fatalf("got the numbers %q and %q, want two of the agents' own", ofOwner, ofOther)
		}

		for _, header := range []http.Header{{}, {"Connection": {"Upgrade"}, "Upgrade": {"websocket"}}} {
			for _, tt := range []struct {
				receiver *labAgent
				path     string
				want     [2]string
			}{
				{owner, path, [2]string{ofOwner, ofOwner}},
				{other, path, [2]string{ofOther, ofOwner}},
				{other, "/docs/on-old", [2]string{ofOther, ""}},
				{old, path, [2]string{}},
				{owner, "/lobby", [2]string{}},
			} {
				if got := tt.receiver.hints(tt.path, header); got != tt.want {
					l.Errorf("%s at %s with %v: got %q, want %q", tt.path, tt.receiver.name, header, got, tt.want)
				}
			}
		}
	})
}

func TestFirstRequest_TakesNoHop(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1").start()
		a.want(200, "POST", "/docs/1")
		_, metrics := l.request("GET", "http://"+a.config.AdminListen+"/metrics")
		if want := "\nberth_agent_requests_total 1\n"; !strings.Contains(metrics, want) {
			l.Errorf("got:\n%s\nwant %q", metrics, want)
		}
	})
}
