package grouptest

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/consensus/rafttransport"
)

// Rules delay or drop messages between servers, by kind.
type Rules struct {
	mu      sync.Mutex
	list    []*Rule
	changed chan struct{}
	sent    map[string]int // messages to each server

	Snapshots atomic.Int64 // snapshot transfers started
}

// Rule selects messages to block or drop.
type Rule struct {
	From, To string // empty matches any server
	Kinds    []raftgroup.Message
	Answers  bool // match the response instead of the request
	Drop     bool // fail immediately; otherwise block until the rule is removed
}

// Add adds a rule and returns it.
func (r *Rules) Add(x *Rule) *Rule {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = append(r.list, x)
	return x
}

func (r *Rules) changedLocked() chan struct{} {
	if r.changed == nil {
		r.changed = make(chan struct{})
	}
	return r.changed
}

// Remove removes a rule and releases the messages that it blocked.
func (r *Rules) Remove(x *Rule) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = slices.DeleteFunc(r.list, func(y *Rule) bool { return y == x })
	close(r.changedLocked())
	r.changed = nil
}

// Clear removes all rules.
func (r *Rules) Clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = nil
	close(r.changedLocked())
	r.changed = nil
}

func (r *Rules) match(from, to string, m raftgroup.Message, answered bool) (*Rule, chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, x := range r.list {
		otherSender := x.From != "" && x.From != from
		otherReceiver := x.To != "" && x.To != to
		if otherSender || otherReceiver || x.Answers != answered {
			continue
		}
		if x.Kinds == nil || slices.Contains(x.Kinds, m) {
			return x, r.changedLocked()
		}
	}
	return nil, nil
}

var errDropped = errors.New("dropped")

func (r *Rules) count(to string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sent == nil {
		r.sent = map[string]int{}
	}
	r.sent[to]++
}

// SentTo returns how many messages were sent to a server.
func (r *Rules) SentTo(server string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sent[server]
}

func (r *Rules) pass(from, to string, m raftgroup.Message, answered bool) error {
	if m == rafttransport.Snapshot && !answered {
		r.Snapshots.Add(1)
	}
	if !answered {
		r.count(to)
	}
	for {
		x, changed := r.match(from, to, m, answered)
		if x == nil {
			return nil
		}
		if x.Drop {
			return errDropped
		}
		<-changed
	}
}
