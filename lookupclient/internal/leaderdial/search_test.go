package leaderdial

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
)

// event is a row of a test. In these tests, the server sN has the address sN, and f>s1 is the relay
// through f to s1.
type event struct {
	ms    int // since the start of the search
	apply func(*search, situation) step
	want  string // see describe
}

func start(successor string) func(*search, situation) step {
	return func(s *search, at situation) step { return s.onStart(at, successor) }
}

var timeout, relayDue = (*search).onTimeout, (*search).onRelayDue

func result(on string, res dialResult) func(*search, situation) step {
	res.address, res.relayTo, _ = strings.Cut(on, ">")
	return func(s *search, at situation) step { return s.onResult(at, res) }
}

// redirect is a response that names the leader. With an empty name, the server knows none.
func redirect(on, leader string) func(*search, situation) step {
	return result(on, dialResult{leader: leader, leaderName: leader, ownCluster: true})
}

func unreachable(on string) func(*search, situation) step {
	return result(on, dialResult{err: errors.New("down"), reason: apiv1.ReasonUnreachable})
}

func refusal(on string, reason apiv1.Reason) func(*search, situation) step {
	return result(on, dialResult{err: apiv1.Status(reason, string(reason), nil, 0).Err(), reason: reason})
}

func stopped(apply func(*search, situation) step) func(*search, situation) step {
	return func(s *search, at situation) step {
		at.stopped = true
		return apply(s, at)
	}
}

// describe returns the routes to dial, and then the timers in milliseconds.
func describe(next step) string {
	if next.err != nil {
		return "fail " + strings.ReplaceAll(next.err.Error(), "\n", ", ")
	}
	var words []string
	for _, r := range next.dial {
		words = append(words, strings.TrimSuffix(r.address+">"+r.relayTo, ">"))
	}
	words = append(words, fmt.Sprint("timeout=", next.timeout.Milliseconds()))
	if next.relayIn != 0 {
		words = append(words, fmt.Sprint("relay=", next.relayIn.Milliseconds()))
	}
	return strings.Join(words, " ")
}

func TestSearch(t *testing.T) {
	const mismatch = "rpc error: code = FailedPrecondition desc = CLUSTER_MISMATCH"
	for _, tt := range []struct {
		name, configured, discovered, previous string
		events                                 []event
	}{
		{name: "a round continues after a failure or a timeout", configured: "s1 s2 s3", events: []event{
			{0, start(""), "s1 timeout=300"},
			{10, unreachable("s1"), "s2 timeout=300"},
			{310, timeout, "s3 timeout=300"},
			{320, unreachable("s3"), "timeout=300"},
			{330, unreachable("s2"), "fail s1: down, s2: down, s3: down, no server accepted the member"},
		}},
		{name: "the successor comes first, and the previous server last", configured: "s1 s2 s3", previous: "s1", events: []event{
			{0, start("s4"), "s4 timeout=300"},
			{10, unreachable("s4"), "s2 timeout=300"},
			{20, unreachable("s2"), "s3 timeout=300"},
			{30, unreachable("s3"), "s1 timeout=300"},
		}},
		{name: "rounds repeat at doubling intervals, without the servers in flight", configured: "s1 s2", events: []event{
			{0, start(""), "s1 timeout=300"},
			{300, timeout, "s2 timeout=300"},
			{600, timeout, "timeout=600"},
			{610, unreachable("s2"), "timeout=300"},
			{910, timeout, "s2 timeout=600"},
			{1510, timeout, "timeout=1200"},
			{2710, timeout, "timeout=2400"},
			{3000, unreachable("s2"), "timeout=2400"},
		}},
		{name: "the discovered servers follow a round without a leader", configured: "s1", discovered: "s2 s3", events: []event{
			{0, start(""), "s1 timeout=300"},
			{10, redirect("s1", ""), "s2 s3 timeout=300"},
			{310, timeout, "s1 timeout=600"},
		}},
		{name: "the discovered servers do not wait for a server that hangs", configured: "s1", discovered: "s2 s3", events: []event{
			{0, start(""), "s1 timeout=300"},
			{300, timeout, "s2 s3 timeout=600"},
		}},
		{name: "a relay follows as soon as the leader is unreachable", configured: "f", discovered: "s1 s2", events: []event{
			{0, start(""), "f timeout=300"},
			{10, redirect("f", "s1"), "s1 timeout=300 relay=500"},
			{20, unreachable("s1"), "f>s1 timeout=300"},
		}},
		{name: "a relay does not wait for every server that hangs", configured: "f s2 s3", events: []event{
			{0, start(""), "f timeout=300"},
			{0, redirect("f", "s1"), "s1 timeout=300 relay=500"},
			{300, timeout, "s2 timeout=300 relay=200"},
			{500, relayDue, "s3 f>s1 timeout=300"},
		}},
		{name: "another server that knows no leader keeps the relay", configured: "f s2", events: []event{
			{0, start(""), "f timeout=300"},
			{0, redirect("f", "s1"), "s1 timeout=300 relay=500"},
			{10, unreachable("s1"), "s2 timeout=300 relay=490"},
			{20, redirect("s2", ""), "f>s1 timeout=300"},
		}},
		{name: "a leader without a tenure gets no relay", configured: "f", events: []event{
			{0, start(""), "f timeout=300"},
			{0, redirect("f", "s1"), "s1 timeout=300 relay=500"},
			{10, redirect("s1", ""), "fail no server accepted the member"},
		}},
		{name: "a leader that refuses gets no relay", configured: "f", events: []event{
			{0, start(""), "f timeout=300"},
			{0, redirect("f", "s1"), "s1 timeout=300 relay=500"},
			{10, refusal("s1", apiv1.ReasonOverloaded), "fail s1: rpc error: code = ResourceExhausted desc = OVERLOADED, no server accepted the member"},
		}},
		{name: "a leader without a tenure is dialed again while a server hangs", configured: "s1", discovered: "f s2", events: []event{
			{0, start(""), "s1 timeout=300"},
			{300, timeout, "f s2 timeout=600"},
			{360, redirect("f", "s2"), "timeout=600 relay=440"},
			{360, redirect("s2", ""), "timeout=300"},
			{660, timeout, "s2 timeout=600"},
		}},
		{name: "a leader that refuses is dialed again while a server hangs", configured: "s1", discovered: "f s2", events: []event{
			{0, start(""), "s1 timeout=300"},
			{300, timeout, "f s2 timeout=600"},
			{360, refusal("s2", apiv1.ReasonOverloaded), "timeout=600"},
			{960, timeout, "s2 timeout=1200"},
		}},
		{name: "a second redirect is not followed", configured: "f", events: []event{
			{0, start(""), "f timeout=300"},
			{0, redirect("f", "s1"), "s1 timeout=300 relay=500"},
			{10, redirect("s1", "s2"), "f>s1 timeout=300 relay=500"},
		}},
		{name: "a relay and its leader that disagree cause no busy loop", configured: "f", events: []event{
			{0, start(""), "f timeout=300"},
			{0, redirect("f", "s1"), "s1 timeout=300 relay=500"},
			{10, unreachable("s1"), "f>s1 timeout=300"},
			{20, redirect("f>s1", "s2"), "s2 timeout=300 relay=500"},
			{30, unreachable("s2"), "f>s2 timeout=300"},
			{40, redirect("f>s2", "s1"), "s1 timeout=300"},
			{50, unreachable("s1"), "fail s1: down, s2: down, no server accepted the member"},
		}},
		{name: "a late relay does not prolong the search", configured: "f", events: []event{
			{0, start(""), "f timeout=300"},
			{0, redirect("f", "s1"), "s1 timeout=300 relay=500"},
			{10, unreachable("s1"), "f>s1 timeout=300"},
			{3000, redirect("f>s1", "s2"), "fail s1: down, no server accepted the member"},
		}},
		{name: "a successor with a kept connection gets more time", configured: "s1#s1 f#f", events: []event{
			{0, start("s1#s1"), "s1#s1 timeout=1000"},
			{1000, timeout, "f#f timeout=300"},
			{1010, redirect("f#f", "s1#s1"), "f#f>s1#s1 timeout=300"},
		}},
		{name: "that time doubles if the connection delivers a report", configured: "f#f", events: []event{
			{0, start("alive#alive"), "alive#alive timeout=1000"},
			{1000, timeout, "timeout=1000"},
			{2000, timeout, "f#f timeout=300"},
		}},
		{name: "a relay waits for a leader with a kept connection", configured: "f#f", events: []event{
			{0, start(""), "f#f timeout=300"},
			{0, redirect("f#f", "s1#s1"), "s1#s1 timeout=1000 relay=1000"},
			{1000, relayDue, "f#f>s1#s1 timeout=300"},
		}},
		{name: "only another cluster responds", configured: "s1 s2", events: []event{
			{0, start(""), "s1 timeout=300"},
			{10, refusal("s1", apiv1.ReasonClusterMismatch), "s2 timeout=300"},
			{20, unreachable("s2"), "fail s1: " + mismatch},
		}},
		{name: "the member's own cluster responds too", configured: "s1 s2", events: []event{
			{0, start(""), "s1 timeout=300"},
			{10, refusal("s1", apiv1.ReasonClusterMismatch), "s2 timeout=300"},
			{20, redirect("s2", ""), "fail no server accepted the member"},
		}},
		{name: "a skipped address is no mismatch", configured: "s1", events: []event{
			{0, start(""), "s1 timeout=300"},
			{10, result("s1", dialResult{err: errors.New(mismatch), reason: apiv1.ReasonClusterMismatch, skipped: true}),
				"fail s1: the server belongs to another cluster, no server accepted the member"},
		}},
		{name: "a stopped search only waits for its attempts", configured: "s1 s2 s3", events: []event{
			{0, start(""), "s1 timeout=300"},
			{300, stopped(timeout), "timeout=300"},
			{310, stopped(redirect("s1", "s2")), "fail no server accepted the member"},
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newSearch(strings.Fields(tt.configured), tt.previous)
			began := time.Unix(1_000_000, 0)
			for _, e := range tt.events {
				at := situation{now: began.Add(time.Duration(e.ms) * time.Millisecond), reserve: strings.Fields(tt.discovered), patience: time.Second}
				at.deservesPatience = func(endpoint string) bool { return strings.Contains(endpoint, "#") }
				at.hasReported = func(endpoint string) bool { return e.ms > 0 && endpoint == "alive#alive" }
				if got := describe(e.apply(s, at)); got != e.want {
					t.Fatalf("at %d ms: got %q, want %q", e.ms, got, e.want)
				}
			}
		})
	}
}
