package replay_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/jepsen-lite/internal/checktest"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/replay"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/raftnodetest"
	"github.com/berth/berth/snapshot"
)

// The logs on the disks of real servers agree, and replaying them yields the servers' state and
// digest.
func TestReplay_MatchesRealServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 3, nil)
		defer c.Close()
		c.Leader(nil)
		client, err := lookupclient.Open(lookupclient.Config{
			Servers: []string{"s1:7420", "s2:7420", "s3:7420"}, Timeout: 20 * time.Second, Dial: c.Network.Host("m").Dial,
		})
		must.Succeed(t, err)
		defer client.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		join := func(name string) *lookupclient.Member {
			m, err := client.Join(ctx, lookupclient.MemberConfig{
				Name: placement.MemberID(name), Address: name + ":1", Kinds: map[string]lookupclient.Kind{"cart": {}}, Now: func() time.Duration { return time.Duration(raftnodetest.Now()) },
			})
			must.Succeed(t, err)
			return m
		}
		a, b := join("a"), join("b")
		defer b.Close()
		var ids []placement.Identity
		for i := range 30 {
			ids = append(ids, placement.Identity{Kind: "cart", Key: fmt.Sprint(i)})
		}
		if _, err := client.PlaceAll(ctx, ids); err != nil {
			t.Fatal(err)
		}
		for _, id := range ids[:5] {
			must.Succeed(t, client.Remove(ctx, id, 0, nil))
		}
		leader := c.Leader(nil)
		leader.Kill()
		c.Leader(leader)
		leader.Start()
		a.Close() // its lease will expire
		for _, id := range ids {
			if _, _, err := client.Place(ctx, id); err != nil {
				t.Fatal(err)
			}
		}
		v := c.Save()
		var logs [][]replay.Entry
		for _, s := range c.Servers {
			if _, err := replay.FromDataDir(s.Dir); err == nil {
				t.Errorf("FromDataDir of the running %s succeeded, want an error", s.Name)
			}
			s.Stop()
			log, err := replay.FromDataDir(s.Dir)
			must.Succeed(t, err)
			if len(logs) > 0 {
				if err := replay.Agree(logs[0], log, v.Index); err != nil {
					t.Error(err)
				}
			}
			logs = append(logs, log)
		}
		got, err := replay.Replay(logs[0], nil, v.Index)
		must.Succeed(t, err)
		if digest, _ := got.DigestAt(v.Index); digest != replay.Digest(v.Digest()) || got.First != 1 || got.Last != v.Index {
			t.Errorf("the digest at %d is %s, want %v", v.Index, digest, v.Digest())
		}
		for _, id := range ids {
			e, owner := v.Lookup(id)
			if x := got.At(id.String(), v.Index); x.Phase != placement.Settled || x.Epoch != uint64(e.Epoch) || x.Member != string(owner.ID) {
				t.Errorf("%v is %+v, want %+v", id, x, e)
			}
		}
	})
}

// For a crash loop on a real server, the model emits the same events as a watch, in the same order:
// each block, each throttled retry, and each unblock.
func TestReplay_CrashLoopMatchesWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := raftnodetest.NewCluster(t, 1, nil)
		defer c.Close()
		c.Leader(nil)
		client, err := lookupclient.Open(lookupclient.Config{Servers: []string{"s1:7420"}, Timeout: 20 * time.Second, Dial: c.Network.Host("m").Dial})
		must.Succeed(t, err)
		defer client.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
		defer cancel()
		m, err := client.Join(ctx, lookupclient.MemberConfig{
			Name: "m", Address: "m:1", Now: func() time.Duration { return time.Duration(raftnodetest.Now()) },
			Kinds: map[string]lookupclient.Kind{
				"cart": {Activate: func(context.Context, *lookupclient.Activation) error { return errors.New("boom") }},
				"room": {Run: func(a *lookupclient.Activation) { a.Fail(errors.New("bang")) }},
			},
		})
		must.Succeed(t, err)
		for range 5 {
			for _, kind := range []string{"cart", "room"} {
				// fails, immediately or later, or is blocked
				_, _, _ = client.Place(ctx, placement.Identity{Kind: kind, Key: "1"})
			}
			time.Sleep(3 * time.Second)
		}
		m.Close()
		leader := c.Leader(nil)
		v := c.Save()
		types := []string{replay.Failed, replay.Unsettled, replay.BlockAdded, replay.RetryThrottled, replay.BlockRemoved}
		var watched, want []string
		emit := func(list *[]string, e replay.Event) {
			if slices.Contains(types, e.Type) {
				*list = append(*list, fmt.Sprintf("%d %s %s %s %d %d", e.Index, e.Type, e.Identity, e.Member, e.Incarnation, e.Epoch))
			}
		}
		for u, err := range client.Watch(ctx, lookupclient.WatchConfig{Since: &lookupclient.Position{}}) {
			must.Succeed(t, err)
			for _, e := range u.Events {
				if e.Index <= v.Index {
					emit(&watched, replay.Event{Index: e.Index, Type: strings.ToLower(e.Type.String()), Identity: e.Kind + "/" + e.Key, Member: e.Member, Incarnation: e.Incarnation, Epoch: e.Epoch})
				}
			}
			if u.Position.Index >= v.Index {
				break
			}
		}
		leader.Stop()
		log, err := replay.FromDataDir(leader.Dir)
		must.Succeed(t, err)
		all, err := replay.Replay(log, nil, v.Index)
		must.Succeed(t, err)
		for _, e := range all.Events {
			emit(&want, e)
		}
		if !slices.Equal(watched, want) {
			t.Errorf("the watch sent\n%s\nwant\n%s", strings.Join(watched, "\n"), strings.Join(want, "\n"))
		}
		for _, kind := range []string{"cart", "room"} {
			n := 0
			for _, line := range watched {
				if strings.Contains(line, replay.RetryThrottled+" "+kind+"/1 m ") {
					n++
				}
			}
			if n < 2 {
				t.Errorf("%s/1 had %d throttled retries, want one at the third crash in a row and some after it:\n%s", kind, n, strings.Join(watched, "\n"))
			}
		}
	})
}

// A replay that starts from an intermediate state matches the full replay from there on.
func TestReplay_FromIntermediateState(t *testing.T) {
	w := checktest.Make(checktest.Config{Seed: 2, Ops: 400, Kills: 2})
	all, err := replay.Replay(w.Log, nil, 1<<40)
	must.Succeed(t, err)
	for at := 20; at < len(w.Log); at += 50 {
		base := stateAfter(t, w.Log[:at])
		part, err := replay.Replay(w.Log[at:], base, 1<<40)
		if err != nil {
			t.Fatalf("from %d: %v", at, err)
		}
		from := uint64(at)
		for id := range all.Identities {
			for i := from; i <= all.Last; i += 7 {
				a, b := all.At(id, i), part.At(id, i)
				a.From, b.From = 0, 0
				// the state does not retain the previous owner
				if a.Phase == placement.Tombstone || a.Phase == placement.Absent {
					a.Epoch, a.Member, a.Incarnation, b.Epoch, b.Member, b.Incarnation = 0, "", 0, 0, "", 0
				}
				if a != b {
					t.Fatalf("from %d: %s at %d is %+v, want %+v", at, id, i, b, a)
				}
			}
		}
		last, _ := all.DigestAt(all.Last)
		if d, _ := part.DigestAt(all.Last); d != last || part.First != from+1 {
			t.Errorf("from %d: the digest is %s, want %s", at, d, last)
		}
	}
	if _, err := replay.Replay(w.Log[5:], nil, 1<<40); !errors.Is(err, replay.ErrBadLog) {
		t.Errorf("Replay without the initial state = %v, want ErrBadLog", err)
	}
}

func stateAfter(t *testing.T, log []replay.Entry) *snapshot.View {
	t.Helper()
	v, err := replay.State(log, nil)
	must.Succeed(t, err)
	return v
}

func TestReplay_SkipsUncommittedEntries(t *testing.T) {
	w := checktest.Make(checktest.Config{Seed: 3})
	got, err := replay.Replay(append(slices.Clone(w.Log), replay.Entry{Index: uint64(len(w.Log) + 1), Term: 9, Command: []byte("no command")}), nil, uint64(len(w.Log)))
	if err != nil || got.Last != uint64(len(w.Log)) {
		t.Errorf("Last = %d, %v; want %d", got.Last, err, len(w.Log))
	}
}

func TestAgree_ReportsDifferingIndex(t *testing.T) {
	w := checktest.Make(checktest.Config{Seed: 3})
	other := slices.Clone(w.Log)
	other[50].Command = slices.Clone(other[50].Command)
	other[50].Command[0] ^= 1
	if err := replay.Agree(w.Log, other[10:], 1<<40); !errors.Is(err, replay.ErrDisagree) || !strings.Contains(err.Error(), "index 51") {
		t.Errorf("Agree = %v, want ErrDisagree at index 51", err)
	}
	if err := replay.Agree(w.Log, other[10:], 50); err != nil {
		t.Errorf("Agree before the difference: %v", err)
	}
	if err := replay.Agree(w.Log, nil, 50); err != nil {
		t.Errorf("Agree with an empty log: %v", err)
	}
}

// Each request is applied at one position, and only a Place sets Placed.
func TestReplay_RecordsRequests(t *testing.T) {
	w := checktest.Make(checktest.Config{Seed: 4, Ops: 400})
	line, err := replay.Replay(w.Log, nil, 1<<40)
	must.Succeed(t, err)
	h, err := history.FromEvents(w.Events)
	must.Succeed(t, err)
	placed, others := 0, 0
	for i := range h.Ops {
		op := &h.Ops[i]
		for _, c := range line.Requests[op.Request] {
			switch {
			case op.F == history.Place && c.Placed == op.Identity:
				placed++
				if c.Unconfirmed != (line.Settled(c) == 0) {
					t.Errorf("%s settled at index %d, Unconfirmed = %t; want the opposite", c.Placed, line.Settled(c), c.Unconfirmed)
				}
			case op.F != history.Place && c.Placed == "":
				others++
			default:
				t.Errorf("%s of %s placed %q, want nothing", op.F, op.Identity, c.Placed)
			}
		}
		if n := len(line.Requests[op.Request]); n > 1 {
			t.Errorf("%s of %s was applied %d times, want at most once", op.F, op.Identity, n)
		}
	}
	if placed == 0 || others == 0 {
		t.Errorf("%d requests placed and %d did not, want some of each", placed, others)
	}
}

// A claim ends when its session expires. With a lock-delay, it stays in place until the delay has
// passed.
func TestReplay_ClaimEndsAfterLockDelay(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Second} {
		log := []replay.Entry{{Index: 1, Term: 1, Command: fsm.EncodeStart(fsm.Start{Server: "s1", ClusterID: "c"})}}
		epoch := func(index uint64) placement.Epoch { return placement.MakeEpoch(0, index, 0) }
		session, token := placement.SessionID(epoch(2)), epoch(3)
		for _, body := range []fsm.Body{
			&fsm.OpenSession{Session: placement.Session{TTL: 10 * time.Second, Holder: "l1"}},
			&fsm.AcquireLock{Name: "gate", Session: session, Mode: placement.LockExclusive, Delay: delay},
			&fsm.ExpireSession{Session: session},
			&fsm.EndLockDelay{Name: "gate", Token: token},
		} {
			command, err := fsm.Encode(fsm.Command{Body: body})
			must.Succeed(t, err)
			log = append(log, replay.Entry{Index: uint64(len(log) + 1), Term: 1, Command: fsm.AppendEntry(nil, fsm.Batch{Term: 1}, [][]byte{command})})
		}
		line, err := replay.Replay(log, nil, uint64(len(log)))
		must.Succeed(t, err)
		want := uint64(4)
		if delay > 0 {
			want = 5
		}
		if c := line.Claims[uint64(token)]; c == nil || c.Held != 3 || c.Ended != want {
			t.Errorf("with a delay of %v the claim is %+v, want it held from 3 to %d", delay, c, want)
		}
	}
}

func TestRead_RoundTrip(t *testing.T) {
	w := checktest.Make(checktest.Config{Seed: 3, Ops: 100})
	var b bytes.Buffer
	must.Succeed(t, replay.Write(&b, w.Log))
	got, err := replay.Read(bytes.NewReader(b.Bytes()))
	if err != nil || !reflect.DeepEqual(got, w.Log) {
		t.Errorf("Read = %d entries, %v; want the written log", len(got), err)
	}
	for _, bad := range []string{"x\n", `{"index":0,"term":1}` + "\n", `{"index":1,"term":1}` + "\n" + `{"index":3,"term":1}` + "\n", `{"index":1,"term":1,"x":2}` + "\n"} {
		if _, err := replay.Read(strings.NewReader(bad)); !errors.Is(err, replay.ErrBadLog) {
			t.Errorf("Read(%q) = %v, want ErrBadLog", bad, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte(`{"index":1,"term":1,"command":"AA=="}` + "\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		entries, err := replay.Read(bytes.NewReader(b))
		if err != nil {
			if !errors.Is(err, replay.ErrBadLog) {
				t.Fatal(err)
			}
			return
		}
		_, _ = replay.Replay(entries, nil, 1<<40) // invalid input must cause an error, not a panic
	})
}
