//go:build system && linux

package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/longtest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// roomService is the Node.js game of the example.
func roomService(port string) []string {
	return []string{"node", proctest.RepoPath("examples/rooms/server.js"), "game", port}
}

func roomFlags(linger time.Duration) []string {
	return []string{"--route=room=/rooms/{key}", "--idle-timeout=1s", "--health-interval=10s", "--linger=" + linger.String()}
}

func roomID(key string) placement.Identity { return placement.Identity{Kind: "room", Key: key} }

// roomPlayer is a connection to a room.
type roomPlayer struct {
	*websocket.Conn
	match string // changes if the room has lost its state
}

func (l *agentLab) joinRoom(a *proctest.Agent, key string) (*roomPlayer, error) {
	conn, err := websocket.Dial(fmt.Sprintf("ws://%s/rooms/%s/", a.Listen, key), "", "http://"+a.Listen)
	if err != nil {
		return nil, err
	}
	l.T.Cleanup(func() { _ = conn.Close() })
	p := &roomPlayer{Conn: conn}
	return p, p.awaitPlayers(1)
}

// awaitPlayers reads until the room has at least n players.
func (p *roomPlayer) awaitPlayers(n int) error {
	err := p.SetReadDeadline(time.Now().Add(proctest.Timeout))
	var state struct {
		Match   string
		Players []struct{}
	}
	for err == nil && len(state.Players) < n {
		err = websocket.JSON.Receive(p.Conn, &state)
	}
	p.match = state.Match
	return err
}

// meet checks that p is still connected, and in the same match as a player who has just joined.
func (p *roomPlayer) meet(other *roomPlayer) error {
	defer func() { _ = other.Close() }()
	if other.match != p.match {
		return errors.New("a new player is in another match")
	}
	return p.awaitPlayers(2)
}

// rollout replaces agents while rooms open. Like a load balancer, it sends new connections to the
// agents that have had no SIGTERM.
type rollout struct {
	*agentLab
	mu      sync.RWMutex
	serving []*proctest.Agent
	turn    atomic.Int64

	lateJoins atomic.Int64 // of a room whose owner has had SIGTERM
}

func (r *rollout) join(key string) (*roomPlayer, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.joinRoom(r.serving[int(r.turn.Add(1))%len(r.serving)], key)
}

func (r *rollout) replace(i int, next *proctest.Agent) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.serving[i].Signal(syscall.SIGTERM)
	r.serving[i] = next
}

// finish adds a second player to a room, checks that the room is undisturbed, and ends it.
func (r *rollout) finish(first *roomPlayer, placed lookupclient.Placement) error {
	defer func() { _ = first.Close() }()
	r.mu.RLock()
	late := !slices.ContainsFunc(r.serving, func(a *proctest.Agent) bool { return a.Name == string(placed.Member) })
	r.mu.RUnlock()
	second, err := r.join(placed.Identity.Key)
	if err == nil {
		err = first.meet(second)
	}
	if err != nil {
		return err
	}
	if late {
		r.lateJoins.Add(1)
	}
	now, err := r.Client.Lookup(context.Background(), placed.Identity)
	return errors.Join(err, wantEqual("epoch", now.Epoch, placed.Epoch))
}

// runRollout replaces three agents one at a time, each in the middle of a third of the rooms' starts.
// It returns the errors of the rooms that were disturbed.
func runRollout(t *testing.T, linger time.Duration) (r *rollout, disturbed []error) {
	rooms, shortest := longtest.Rounds(200, 24), time.Duration(longtest.Rounds(5000, 500))*time.Millisecond
	r = &rollout{agentLab: newAgentLab(t)}
	r.StartServers(3, "--member-ttl=30s")
	old := r.StartAgents(3, roomService, roomFlags(linger)...)
	r.serving = slices.Clone(old)
	var playing sync.WaitGroup
	defer playing.Wait()
	results := make([]error, rooms)
	for i := range old {
		next := r.NewAgent(fmt.Sprint("b", i+1), roomService, roomFlags(linger)...)
		next.Start()
		next.AwaitReady()
		replaced, markReplaced := context.WithCancel(t.Context())
		defer markReplaced()
		from, to := i*rooms/3, (i+1)*rooms/3
		for n := from; n < to; n++ {
			if n == (from+to)/2 {
				r.replace(i, next)
				markReplaced()
			}
			player, err := r.join(fmt.Sprint(n))
			var placed lookupclient.Placement
			if err == nil {
				placed, err = r.Client.Lookup(t.Context(), roomID(fmt.Sprint(n)))
			}
			results[n] = err
			if err == nil {
				playing.Go(func() {
					<-replaced.Done() // on a slow machine too, the room is open at a SIGTERM
					time.Sleep(shortest + shortest*time.Duration(n%7)/2)
					results[n] = r.finish(player, placed)
				})
			}
			time.Sleep(shortest / 50)
		}
	}
	playing.Wait()
	for _, a := range old { // long before the linger has passed
		r.Must(wantEqual("exit status of "+a.Name, a.Status(), 0))
	}
	disturbed = slices.DeleteFunc(results, func(err error) bool { return err == nil })
	t.Logf("%d of %d rooms were disturbed; %d were joined after their owner's SIGTERM", len(disturbed), rooms, r.lateJoins.Load())
	return r, disturbed
}

func TestAgent_Linger_Rollout(t *testing.T) {
	t.Parallel()
	r, disturbed := runRollout(t, time.Hour)
	if len(disturbed) > 0 || r.lateJoins.Load() == 0 {
		t.Errorf("got %d late joins and the errors %v, want some and none", r.lateJoins.Load(), disturbed)
	}
}

func TestAgent_Linger_Rollout_Control(t *testing.T) {
	t.Parallel()
	if _, disturbed := runRollout(t, 0); len(disturbed) == 0 {
		t.Error("without --linger, no room was disturbed")
	}
}

// startEndlessRoom starts an agent that owns an always-on identity and a room with a player, and then
// a second agent. It sends SIGTERM to the first.
func (l *agentLab) startEndlessRoom(linger time.Duration) (old, next *proctest.Agent, player *roomPlayer, signaled time.Time) {
	old = l.StartAgents(1, roomService, roomFlags(linger)...)[0]
	player, err := l.joinRoom(old, "endless")
	l.Must(err)
	_, _, err = l.Client.PlaceWith(context.Background(), roomID("always-on"), lookupclient.PlaceOptions{Keep: true})
	l.Must(err)
	next = l.NewAgent("b1", roomService, roomFlags(linger)...)
	next.Start()
	next.AwaitReady()
	signaled = time.Now()
	old.Signal(syscall.SIGTERM)
	return old, next, player, signaled
}

func (l *agentLab) awaitRoomOwner(key string, want *proctest.Agent) {
	l.T.Helper()
	l.Await("the move of "+key, func() error {
		p, err := l.Client.Lookup(context.Background(), roomID(key))
		return errors.Join(err, wantEqual("owner", string(p.Member), want.Name))
	})
}

// wantGracefulEnd checks that an agent closes the endless room, releases it, and exits with status 0.
func (l *agentLab) wantGracefulEnd(old *proctest.Agent, player *roomPlayer) {
	l.T.Helper()
	l.Must(wantEqual("exit status", old.Status(), 0))
	if err := player.awaitPlayers(3); err == nil || strings.Contains(err.Error(), "timeout") {
		l.T.Errorf("got %v, want a closed socket", err)
	}
	if p, err := l.Client.Lookup(context.Background(), roomID("endless")); !errors.Is(err, lookupclient.ErrNotPlaced) {
		l.T.Errorf("got %+v, %v; want a released room", p, err)
	}
}

func TestAgent_Linger_Deadline(t *testing.T) {
	t.Parallel()
	const linger = 2 * time.Second
	l := newAgentLab(t)
	l.StartServers(1, "--member-ttl=5m")
	old, _, player, signaled := l.startEndlessRoom(linger)
	_ = player.awaitPlayers(2) // returns when the socket closes
	if time.Since(signaled) < linger {
		t.Errorf("the room closed after %v, want at least %v", time.Since(signaled), linger)
	}
	l.wantGracefulEnd(old, player)
}

func TestAgent_Linger_LeaderKilled(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	servers := l.StartServers(3, "--member-ttl=30s")
	old, next, player, _ := l.startEndlessRoom(time.Hour)

	members := apiv1.NewMembersClient(l.Client.Conn())
	cordoned := func() error {
		list, err := members.ListMembers(t.Context(), &apiv1.ListMembersRequest{Name: old.Name})
		return errors.Join(err, wantEqual("cordoned", slices.ContainsFunc(list.GetMembers(), (*apiv1.Member).GetCordoned), true))
	}
	l.Await("the cordon", cordoned)
	l.Leader(servers).Kill()
	for n := range 20 {
		owner, _ := l.owner([]*proctest.Agent{old, next}, roomID(fmt.Sprint(n)))
		l.Must(wantEqual("owner of a new room", owner.Name, next.Name))
	}
	l.Must(cordoned())
	second, err := l.joinRoom(next, "endless")
	l.Must(err)
	l.Must(player.meet(second))

	l.awaitRoomOwner("always-on", old) // the service has no hooks, and has not saved it yet
	old.Signal(syscall.SIGTERM)        // the second one ends the linger
	l.wantGracefulEnd(old, player)
	l.awaitRoomOwner("always-on", next)
}

// A gateway owns nothing, but its exit would close the sockets that it forwards.
func TestAgent_Linger_Gateway(t *testing.T) {
	t.Parallel()
	l := newAgentLab(t)
	l.StartServers(1, "--member-ttl=5m")
	owner := l.StartAgents(1, roomService, roomFlags(0)...)[0]
	gateway := l.NewAgent("gateway", nil, append(roomFlags(time.Hour), "--stop-timeout=100ms")...)
	gateway.Start()
	gateway.AwaitReady()
	player, err := l.joinRoom(gateway, "1")
	l.Must(err)
	gateway.Signal(syscall.SIGTERM)
	l.Await("the end of the listener", func() error { return labRequest("GET", gateway.Listen, "/").want(0) })
	time.Sleep(500 * time.Millisecond) // beyond the stop timeout
	second, err := l.joinRoom(owner, "1")
	l.Must(err)
	l.Must(errors.Join(player.meet(second), labRequest("GET", gateway.Admin, "/livez").want(200), player.Close()))
	l.Must(wantEqual("exit status", gateway.Status(), 0))
}
