//go:build system && linux

package agent

import (
	"errors"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// A bid on a WebSocket sets the alarm of the example's auction room. The room is released, and all
// servers are killed until its time has passed. It then closes without a request.
func TestAgent_AlarmSurvivesAllServers(t *testing.T) {
	t.Parallel()
	if !closeAuctionInOutage(t, "5") && !closeAuctionInOutage(t, "30") {
		t.Fatal("the machine was too slow to kill the servers before the deadline")
	}
}

// closeAuctionInOutage reports false if the auction's time passed before the servers were dead.
func closeAuctionInOutage(t *testing.T, seconds string) bool {
	l := newAgentLab(t)
	servers := l.StartServers(3)
	service := func(port string) []string {
		return []string{"node", proctest.RepoPath("examples/rooms/auction.js"), port, l.Path("auctions"), seconds}
	}
	a := l.StartAgents(1, service, "--route=auction=/auctions/{key}", "--hooks=/berth", "--alarms", "--idle-timeout=1s", "--health-interval=10s")[0]

	var state struct {
		Closes int64
		Error  string
	}
	conn, err := websocket.Dial("ws://"+a.Listen+"/auctions/vase", "", "http://"+a.Listen)
	l.Must(err)
	l.Must(conn.SetDeadline(time.Now().Add(proctest.Timeout)))
	l.Must(websocket.Message.Send(conn, "70"))
	for state.Closes == 0 {
		l.Must(websocket.JSON.Receive(conn, &state))
		l.Must(wantEqual("error of the bid", state.Error, ""))
	}
	l.Must(conn.Close())
	l.Await("the room's release", func() error {
		_, err := l.Client.Lookup(t.Context(), placement.Identity{Kind: "auction", Key: "vase"})
		return wantEqual("released", errors.Is(err, lookupclient.ErrNotPlaced), true)
	})

	for _, s := range servers {
		s.Kill()
	}
	left := time.Until(time.UnixMilli(state.Closes))
	if left <= 0 {
		return false
	}
	time.Sleep(left)
	sales := func() int { return strings.Count(a.Log(), `sold "vase" for 70`) }
	l.Must(wantEqual("sales without servers", sales(), 0))
	for _, s := range servers {
		s.Restart()
	}
	l.Await("the end of the auction", func() error { return wantEqual("sales", sales(), 1) })
	return true
}
