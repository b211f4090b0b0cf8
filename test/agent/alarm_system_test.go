//go:build system && linux

package main

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// A bid on a WebSocket sets the alarm of the example's auction room. The room is released, and all
// servers are killed until its time has passed. It then closes without a request.
func TestAgent_AlarmSurvivesAllServers(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	servers := l.startServers(3)
	service := func(port string) []string {
		return []string{"node", repoPath("examples/rooms/auction.js"), port, l.path("auctions"), "5"}
	}
	a := l.startAgents(1, service, "--route=auction=/auctions/{key}", "--hooks=/berth", "--alarms", "--idle-timeout=1s", "--health-interval=10s")[0]

	var state struct {
		Closes int64
		Error  string
	}
	conn, err := websocket.Dial("ws://"+a.listen+"/auctions/vase", "", "http://"+a.listen)
	l.must(err)
	l.must(conn.SetDeadline(time.Now().Add(agentWait)))
	l.must(websocket.Message.Send(conn, "70"))
	for state.Closes == 0 {
		l.must(websocket.JSON.Receive(conn, &state))
		l.must(wantEqual("error of the bid", state.Error, ""))
	}
	l.must(conn.Close())
	l.await("the room's release", func() error {
		_, err := l.client.Lookup(t.Context(), placement.Identity{Kind: "auction", Key: "vase"})
		return wantEqual("released", errors.Is(err, lookupclient.ErrNotPlaced), true)
	})

	for _, s := range servers {
		s.signal(syscall.SIGKILL)
		s.status()
	}
	left := time.Until(time.UnixMilli(state.Closes))
	if left <= 0 {
		t.Skip("the machine was too slow to kill the servers before the deadline")
	}
	time.Sleep(left)
	sales := func() int { return strings.Count(a.log(), `sold "vase" for 70`) }
	l.must(wantEqual("sales without servers", sales(), 0))
	for _, s := range servers {
		l.command(s.name, s.Args...).start()
	}
	l.await("the end of the auction", func() error { return wantEqual("sales", sales(), 1) })
}
