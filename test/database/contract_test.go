//go:build linux

package database

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// claimTimeout is how long a vanished machine may keep the next owner waiting.
const claimTimeout = 15 * time.Second

func cart(key any) placement.Identity { return placement.Identity{Kind: "cart", Key: fmt.Sprint(key)} }

// concurrently runs subtests that mostly wait, regardless of -parallel.
func concurrently[T any](t *testing.T, cases map[string]T, test func(t *testing.T, c T)) {
	var all sync.WaitGroup
	for name, c := range cases {
		all.Go(func() { t.Run(name, func(t *testing.T) { test(t, c) }) })
	}
	all.Wait()
}

// impossible lists the cases that cannot occur with a driver.
var impossible = map[string][]string{
	"redis":  {"rejected write", "standby is down"},                                                                                                             // it has no constraints, and does not wait for replicas
	"mysql":  {"standby is down"},                                                                                                                               // by default, it commits without the standby after a timeout
	"sqlite": {"lost machine", "order", "standby is down", "failover", "one timeout", "idle timeout", "retry after a takeover", "connections", "pool settings"}, // it has no server
}

func runCases(t *testing.T, subjects []subject, cases map[string]func(*testing.T, *site)) {
	t.Parallel()
	for _, sub := range subjects {
		t.Run(sub.name+"/"+sub.driver, func(t *testing.T) {
			t.Parallel()
			for name, test := range cases {
				if !slices.Contains(impossible[sub.driver], name) {
					t.Run(name, func(t *testing.T) { test(t, newSite(t, sub)) })
				}
			}
		})
	}
}

// TestContract checks what every way to store state must guarantee.
func TestContract(t *testing.T) {
	runCases(t, slices.Concat(recipes, stores, groupStores), map[string]func(*testing.T, *site){
		"stale owner":     testStaleOwner,
		"unchanged value": testUnchangedValue,
		"two spellings":   testTwoSpellings,
		"deleted row":     testDeletedRow,
		"first starts":    testFirstStarts,
		"rejected write":  testRejectedWrite,
		"lost machine":    testLostMachine,
		"standby is down": testStandbyDown,
	})
}

// claim claims a cart, and checks that its items are one of want.
func claim(t *testing.T, s *state, key any, epoch placement.Epoch, want ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), claimTimeout)
	defer cancel()
	items, err := direct(s).Claim(ctx, cart(key), epoch)
	got := strings.Join(items, " ")
	if err != nil || !slices.Contains(want, got) {
		t.Fatalf("claim %q under epoch %d: got %.80q, %v; want one of %.80q", cart(key).Key, epoch, got, err, want)
	}
	return got
}

func write(t *testing.T, s *state, key any, epoch placement.Epoch, items ...string) error {
	return direct(s).Write(t.Context(), cart(key), epoch, items)
}

func testStaleOwner(t *testing.T, site *site) {
	previous, next := site.start(t), site.start(t)
	claim(t, previous, 1, 7, "")
	for _, item := range []string{"a", "b", "c"} {
		check(t, write(t, previous, 1, 7, item))
	}
	claim(t, next, 1, 8, "c")
	for _, when := range []string{"after the claim", "after the value was deleted"} {
		_, claimErr := direct(previous).Claim(t.Context(), cart(1), 7)
		if err := write(t, previous, 1, 7, "late"); !isStale(err) || !isStale(claimErr) {
			t.Errorf("%s: the claim got %v and the write %v, want two StaleErrors", when, claimErr, err)
		}
		check(t, write(t, next, 1, 8))
	}
	claim(t, previous, 1, 9, "")
}

func testUnchangedValue(t *testing.T, site *site) {
	s := site.start(t)
	claim(t, s, 1, 7, "")
	check(t, write(t, s, 1, 7, "a"))
	check(t, write(t, s, 1, 7, "a"))
	claim(t, s, 1, 7, "a")
}

// Two keys may or may not share a row, but no acknowledged item is lost.
func testTwoSpellings(t *testing.T, site *site) {
	s, keys := site.start(t), []string{"42", "042", "42 "}
	for i, key := range keys {
		claim(t, s, key, placement.Epoch(1+i), "")
	}
	var acknowledged []int
	for i, key := range keys {
		if err := write(t, s, key, placement.Epoch(1+i), fmt.Sprint(i)); !isStale(err) || i == len(keys)-1 {
			check(t, err)
			acknowledged = append(acknowledged, i)
		}
	}
	for _, i := range acknowledged {
		claim(t, s, keys[i], 9, fmt.Sprint(i))
	}
}

// After the row was deleted, the owner's write is stored or fails, and the previous owner's fails.
func testDeletedRow(t *testing.T, site *site) {
	s := site.start(t)
	claim(t, s, 1, 7, "")
	claim(t, s, 1, 8, "")
	check(t, write(t, s, 1, 8, "a"))
	if site.driver == "redis" {
		check(t, redisClient(t).Del(t.Context(), site.namespace+":body:1").Err())
	} else {
		site.exec(t, "DELETE FROM "+site.table)
	}
	if err := write(t, s, 1, 7, "late"); !isStale(err) {
		t.Errorf("the previous owner: got %v, want a StaleError", err)
	}
	err := write(t, s, 1, 8, "b")
	if !site.noticesDeletion {
		check(t, err)
		claim(t, s, 1, 9, "b")
	} else if !errors.Is(err, lookupclient.ErrNotWritten) {
		t.Errorf("the owner: got %v, want ErrNotWritten", err)
	}
}

// Processes create the table and claim one cart concurrently. The largest epoch wins.
func testFirstStarts(t *testing.T, site *site) {
	const last = 8
	epochs := map[string]placement.Epoch{}
	for e := range placement.Epoch(last) {
		epochs[fmt.Sprint(e+1)] = e + 1
	}
	concurrently(t, epochs, func(t *testing.T, epoch placement.Epoch) {
		s := site.start(t)
		_, err := direct(s).Claim(t.Context(), cart(1), epoch)
		if err == nil {
			err = write(t, s, 1, epoch, fmt.Sprint(epoch))
		}
		if epoch == last || !isStale(err) {
			check(t, err)
		}
	})
	claim(t, site.start(t), 1, last+1, fmt.Sprint(last))
}

// host is a member that hosts carts.
type host struct {
	client *lookupclient.Client
	member *lookupclient.Member
	carts  *state
}

func newHost(t *testing.T, carts *state) *host {
	c := lookuptest.Start(t, lookuptest.Config{Servers: 1, MemberTTL: time.Minute})
	kinds := map[string]lookupclient.Kind{"cart": carts.Kind(lookupclient.Kind{})}
	return &host{c.Client(), c.Join(lookupclient.MemberConfig{Name: "m", Kinds: kinds}), carts}
}

func (h *host) do(t *testing.T, key any, handler func(context.Context, *lookupclient.Activation) error) (epoch placement.Epoch, err error) {
	err = h.client.Reach(t.Context(), cart(key), func(ctx context.Context, p lookupclient.Placement) error {
		epoch = p.Epoch
		return h.member.Do(ctx, p.Identity, p.Epoch, handler)
	})
	return epoch, err
}

func (h *host) add(t *testing.T, key any, item string) (placement.Epoch, error) {
	return h.do(t, key, func(ctx context.Context, a *lookupclient.Activation) error {
		_, err := h.carts.Update(ctx, a, func(items *[]string) error {
			*items = append(*items, item)
			return nil
		})
		return err
	})
}

// A constraint rejects a write, and the activation continues. A stale activation stops.
func testRejectedWrite(t *testing.T, site *site) {
	s := site.start(t)
	switch site.driver {
	case "sqlite":
		site.exec(t, "CREATE TRIGGER ban BEFORE UPDATE ON "+site.table+" WHEN NEW."+site.column+" LIKE '%banned%' BEGIN SELECT RAISE(ABORT, 'no'); END")
	default:
		site.exec(t, "ALTER TABLE "+site.table+" ADD CHECK (concat("+site.column+") NOT LIKE '%banned%')")
	}
	h := newHost(t, s)
	first, err := h.add(t, 1, "a")
	check(t, err)
	if _, err := h.add(t, 1, "banned"); !errors.Is(err, lookupclient.ErrNotWritten) || errors.Is(err, lookupclient.ErrOutcomeUnknown) {
		t.Errorf("got %v, want only ErrNotWritten", err)
	}
	if epoch, err := h.add(t, 1, "b"); epoch != first || err != nil {
		t.Errorf("the next write: got epoch %d, %v; want %d", epoch, err, first)
	}
	claim(t, s, 1, first+1, "a b")
	if _, err := h.add(t, 1, "stale"); !errors.Is(err, lookupclient.ErrNotWritten) || !isStale(err) {
		t.Errorf("got %v, want ErrNotWritten and a StaleError", err)
	}
	last, err := h.add(t, 1, "c")
	check(t, err)
	claim(t, s, 1, last+1, "a b c")
}

// A machine vanishes at each packet of a write in turn. That packet arrives either immediately, which
// makes a commit ambiguous, or as a delayed copy after the next owner's claim.
func testLostMachine(t *testing.T, site *site) {
	type fault struct {
		*machine
		packet  int64
		delayed bool
		key     string
	}
	const packetsMax = 8
	faults, states := map[string]fault{}, map[string]*state{}
	for n := range int64(2 * packetsMax) {
		f := fault{site.machine(t), n/2 + 1, n%2 == 1, fmt.Sprint(n + 1)}
		faults[fmt.Sprintf("packet=%d,delayed=%t", f.packet, f.delayed)] = f
		states[f.key] = site.open(t, f.machine)
	}
	h := newHost(t, &state{
		Claim: func(ctx context.Context, id placement.Identity, epoch placement.Epoch) ([]string, error) {
			return direct(states[id.Key]).Claim(ctx, id, epoch)
		},
		Write: func(ctx context.Context, id placement.Identity, epoch placement.Epoch, items []string) error {
			return direct(states[id.Key]).Write(ctx, id, epoch, items)
		},
	})
	var committed atomic.Int64
	concurrently(t, faults, func(t *testing.T, f fault) {
		next := site.start(t)
		_, err := h.add(t, f.key, "a")
		check(t, err)
		var packets atomic.Int64
		f.cutAt.Store(new(func(packet []byte) bool { return !isMySQLClose(packet) && packets.Add(1) == f.packet }))
		epoch, err := h.add(t, f.key, "b")
		if f.cutAt.Swap(nil) != nil { // the write has fewer packets
			check(t, err)
			return
		}
		want := []string{"a", "a b"}
		if err == nil {
			want = want[1:]
		} else if !errors.Is(err, lookupclient.ErrOutcomeUnknown) {
			want = want[:1]
		}
		deliver := sync.OnceFunc(<-f.held)
		if !f.delayed {
			deliver()
		}
		loaded := claim(t, next, f.key, epoch+1, want...)
		if loaded == "a b" {
			committed.Add(1)
		}
		deliver()
		claim(t, next, f.key, epoch+2, loaded)
	})
	if committed.Load() == 0 {
		t.Error("no fault has hit a commit")
	}
}

// isMySQLClose reports whether a packet is only COM_STMT_CLOSE, which has no response.
func isMySQLClose(packet []byte) bool {
	return len(packet) == 9 && string(packet[:5]) == "\x05\x00\x00\x00\x19"
}
