//go:build linux

package agent

import (
	"net/http"
	"strings"
	"testing"
)

func TestPeerPort_RejectsARequestOfNoAgent(t *testing.T) {
	runLab(t, func(l *lab) {
		a := l.newAgent("a1")
		a.start()
		status, body := l.request("GET", "http://"+a.config.PeerListen+"/docs/1")
		if status != http.StatusMisdirectedRequest || !strings.Contains(body, "point your load balancer at --listen") {
			t.Errorf("got %d %q, want status 421 with the remedy", status, body)
		}
		a.wantKeys("after the request", 0)
	})
}
