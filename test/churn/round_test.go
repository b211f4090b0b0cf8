package churn

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// callTimeout outlasts a failover and a crashed member's lease.
const callTimeout = 30 * time.Second

// round is the unit of history. It replaces a pod, a caller and a server, and uses new keys and locks.
func (w *world) round() {
	w.rounds++
	w.replacePod()
	w.sendRequests(w.newName("caller"))
	w.soon(callTimeout, w.placeMany)
	w.soon(callTimeout, w.moveAndRemove)
	w.soon(callTimeout, w.contendForLock)
	w.soon(300*time.Millisecond, w.watch)
	if w.rounds%3 != 0 { // otherwise the leader changes in the middle of the work
		w.tasks.Wait()
	}
	w.replaceServer()
}

func (w *world) replacePod() {
	old := w.pods[0]
	w.pods = append(w.pods[1:], w.startPod(w.newName("pod")))
	ending := endings[w.rounds%len(endings)]
	w.soon(callTimeout, func(ctx context.Context) {
		session, err := old.client.OpenSession(ctx, lookupclient.SessionConfig{Holder: old.name, Now: now, TTL: 3 * time.Second})
		if err == nil {
			_, err = session.Acquire(ctx, w.newName("lock"), lookupclient.LockOptions{Delay: time.Second})
		}
		w.did("abandon a lock", err)
		w.endPod(ctx, old, ending)
	})
}

// replaceServer removes the third server, and adds a new one. The old one leads first, so that the
// survivors and the clients have every sort of connection to it.
func (w *world) replaceServer() {
	old := w.third
	w.makeLeader(old.Name)
	time.Sleep(time.Second)
	if w.rounds%2 == 0 {
		old.Kill()
	} else {
		w.makeLeader("s1")
	}
	w.retry("remove "+old.Name, func(ctx context.Context) error {
		_, err := apiv1.NewClusterClient(w.survivor.client.Conn()).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: old.Name})
		return err
	})
	old.Stop()
	w.cluster.Servers = w.cluster.Servers[:2]
	w.third = w.cluster.Add(w.newName("server"))
	w.third.Start()
	w.retry("wait for "+w.third.Name, w.third.Node.Ready)
}

func (w *world) makeLeader(name string) {
	w.retry("make "+name+" the leader", func(ctx context.Context) error {
		_, err := apiv1.NewClusterClient(w.survivor.client.Conn()).TransferLeadership(ctx, &apiv1.TransferLeadershipRequest{To: name})
		return err
	})
}

// retry calls f until it succeeds, and fails the test after a minute.
func (w *world) retry(what string, f func(context.Context) error) {
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	for err := f(ctx); err != nil; err = f(ctx) {
		if ctx.Err() != nil {
			w.t.Fatalf("round %d: %s: %v", w.rounds, what, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// sendRequests sends HTTP requests from a new host, to the survivor's router and to a server.
func (w *world) sendRequests(caller string) {
	send := func(method, url string, timeout time.Duration) {
		w.soon(timeout, func(ctx context.Context) {
			transport := w.transport(caller)
			defer transport.CloseIdleConnections()
			req, _ := http.NewRequestWithContext(ctx, method, url, nil) // the URL is valid
			if resp, err := transport.RoundTrip(req); w.did("send "+method, err) {
				_, _ = io.Copy(io.Discard, resp.Body)
				_ = resp.Body.Close()
			}
		})
	}
	post := func(key, verb string, timeout time.Duration) {
		send(http.MethodPost, "http://survivor:80/"+key+"/"+verb, timeout)
	}
	for _, verb := range []string{"alarm", "cancel", "crash", "call", "update", "batch"} {
		post(w.newName("key"), verb, callTimeout)
		post(w.newName("key"), verb, callTimeout)
	}
	post("hot", "update", callTimeout)
	post(w.newName("unloadable"), "update", 5*time.Second)

	// These callers give up, one of them while it waits for its turn.
	queued := w.newName("key")
	post(queued, "slow", time.Second)
	post(queued, "slow", time.Second)
	post(w.newName("key"), "stuck", time.Second)
	post(w.newName("key"), "feed", time.Second)

	send(http.MethodGet, "http://s1:7422/v1/placements?pageSize=2", time.Second)
	send(http.MethodGet, "http://s1:7422/v1/"+w.newName("path"), time.Second)
}

func (w *world) placeMany(ctx context.Context) {
	client := w.survivor.client
	var ids []placement.Identity
	for range cacheSize {
		ids = append(ids, placement.Identity{Kind: plain, Key: w.newName("key")}, placement.Identity{Kind: lazy, Key: w.newName("key")})
	}
	_, err := client.PlaceAll(ctx, ids)
	w.did("place", err)
	_, err = client.LookupAll(ctx, ids)
	w.did("look up", err)
	// No member hosts this kind, so the call fails. It must leave nothing behind either.
	_, _, _ = client.Place(ctx, placement.Identity{Kind: w.newName("kind"), Key: "1"})
}

func (w *world) moveAndRemove(ctx context.Context) {
	client, id := w.survivor.client, placement.Identity{Kind: routed, Key: w.newName("key")}
	_, _, err := client.PlaceWith(ctx, id, lookupclient.PlaceOptions{Keep: true})
	w.did("keep", err)
	_, err = client.Move(ctx, lookupclient.MoveRequest{Identity: id, To: "survivor"})
	w.did("move", err)
	// An always-on key that stayed would be present work, and no leak.
	for !w.did("remove", client.Remove(w.ctx, id, 0, nil)) && w.ctx.Err() == nil {
		time.Sleep(time.Second)
	}
}

// contendForLock holds a new lock, while another session waits for it in vain.
func (w *world) contendForLock(ctx context.Context) {
	name := w.newName("lock")
	lock, err := w.session.Acquire(ctx, name, lookupclient.LockOptions{})
	if !w.did("lock", err) {
		return
	}
	defer func() { w.did("unlock", lock.Release(ctx)) }()
	rival, err := w.survivor.client.OpenSession(ctx, lookupclient.SessionConfig{Holder: w.newName("holder"), Now: now})
	if !w.did("open a session", err) {
		return
	}
	brief, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	if _, err := rival.Acquire(brief, name, lookupclient.LockOptions{}); err == nil {
		w.t.Errorf("two sessions hold %s", name)
	}
	w.did("close a session", rival.Close(ctx))
}

func (w *world) watch(ctx context.Context) {
	err := errors.New("no event")
	for _, err = range w.survivor.client.Watch(ctx, lookupclient.WatchConfig{Kind: routed, Snapshot: true}) {
		w.did("watch", err)
	}
	w.did("watch", err)
}
