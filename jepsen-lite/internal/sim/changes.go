package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// addReplacements adds one or two server replacements after time from, in one plan out of three. It
// leaves the rest of the plan unchanged.
func (p *Plan) addReplacements(r *rand.Rand, from time.Duration) {
	if r.IntN(3) > 0 {
		return
	}
	for range 1 + r.IntN(2) {
		p.addSpare(r)
		p.Faults = append(p.Faults, Fault{
			Kind: Replace, At: between(r, from, max(from+time.Second, min(from+20*time.Second, p.Length))), For: 15 * time.Second,
			Hosts: []string{[]string{leaderNow, followerNow, p.Patient}[r.IntN(3)]},
		})
	}
}

// addSpare adds a replacement server, with the clock rate of one of the first servers.
func (p *Plan) addSpare(r *rand.Rand) {
	p.Spares++
	p.Rates[fmt.Sprint("s", p.Servers+p.Spares)] = p.Rates[fmt.Sprint("s", r.IntN(p.Servers)+1)]
}

// roster tracks the cluster's membership.
type roster struct {
	added      []string        // servers added after the start
	logKeepers []string        // servers that never compact their logs
	leaving    map[string]bool // removal was requested and may have taken effect
	removed    map[string]bool // removal was confirmed
}

// servers returns the servers that are not known to have been removed.
func (w *world) servers() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.serversLocked()
}

func (w *world) serversLocked() []string {
	return slices.DeleteFunc(append(w.hosts("s", w.Servers), w.roster.added...), func(s string) bool { return w.roster.removed[s] })
}

// keepsLog reports whether a server keeps its whole log.
func (w *world) keepsLog(server string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Contains(w.roster.logKeepers, server)
}

// markRemoved records that a server was removed.
func (w *world) markRemoved(server string) {
	w.mu.Lock()
	w.roster.removed[server] = true
	delete(w.up, server)
	w.mu.Unlock()
	w.journal.Record(history.Event{Process: &history.Process{Name: server, Kind: "server", What: history.ProcessRemoved}})
}

// isRemoved reports whether a server was removed, and isLeaving whether it may have been.
func (w *world) isRemoved(server string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.roster.removed[server]
}

func (w *world) isLeaving(server string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.roster.leaving[server]
}

// reserveReplacement marks old as leaving and returns the name of its replacement. It returns "" if
// old is already leaving or no spare is left.
func (w *world) reserveReplacement(old string) (added string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.roster.leaving[old] || len(w.roster.added) == w.Spares {
		return ""
	}
	added = fmt.Sprint("s", w.Servers+len(w.roster.added)+1)
	w.roster.leaving[old], w.roster.added = true, append(w.roster.added, added)
	if slices.Contains(w.roster.logKeepers, old) {
		w.roster.logKeepers = append(w.roster.logKeepers, added)
	}
	return added
}

// replace starts a new server, waits until it is a voter, and removes the old one. If a step times
// out, for example because there is no majority, it leaves the cluster as it is.
func (w *world) replace(f Fault) {
	added := w.reserveReplacement(f.Hosts[0])
	if added == "" {
		return
	}
	w.start(w.server(added))
	w.journal.Record(history.Event{Process: &history.Process{Name: added, Kind: "server", What: history.ProcessStart}})
	w.callers.start(w.caller("reader-"+added, added, added), (*caller).read)
	w.callers.wg.Go(func() { w.pollStatus(w.callers.ctx, added) })
	ctx, cancel := context.WithTimeout(context.Background(), f.For)
	defer cancel()
	one, all := w.client("operator", added), w.client("operator")
	defer func() { _, _ = one.Close(), all.Close() }()
	votes := retry(ctx, func(ctx context.Context) bool {
		r, err := apiv1.NewClusterClient(one.Conn()).ServerStatus(ctx, &apiv1.ServerStatusRequest{})
		return err == nil && (r.Role == apiv1.Role_FOLLOWER || r.Role == apiv1.Role_LEADER)
	})
	if votes && retry(ctx, func(ctx context.Context) bool { return removeServer(ctx, all, f.Hosts[0]) }) {
		w.markRemoved(f.Hosts[0])
	}
}

// removeServer requests the removal of a server and reports whether the server is now gone.
func removeServer(ctx context.Context, client *lookupclient.Client, server string) bool {
	_, err := apiv1.NewClusterClient(client.Conn()).RemoveServer(ctx, &apiv1.RemoveServerRequest{Name: server})
	e, ok := errors.AsType[*lookupclient.Error](err)
	unknown := ok && e.Reason == apiv1.ReasonInvalidArgument && strings.Contains(e.Message, "there is no server")
	return err == nil || unknown
}

// retry calls try until it succeeds or ctx is done, and reports whether it succeeded.
func retry(ctx context.Context, try func(context.Context) bool) bool {
	for ctx.Err() == nil {
		one, cancel := context.WithTimeout(ctx, 4*time.Second)
		ok := try(one)
		cancel()
		if ok {
			return true
		}
		time.Sleep(200 * time.Millisecond)
	}
	return false
}

// checkMembership returns an error if the cluster's servers differ from the roster. A server whose
// removal had an unknown outcome may be present or absent.
func (w *world) checkMembership(ctx context.Context, c *caller) error {
	resp, err := apiv1.NewClusterClient(c.client.Conn()).Status(ctx, &apiv1.StatusRequest{})
	if err != nil {
		return err
	}
	var there []string
	for _, s := range resp.Servers {
		there = append(there, s.Name)
	}
	for _, s := range w.servers() {
		switch in := slices.Contains(there, s); {
		case in:
		case w.isLeaving(s):
			w.markRemoved(s)
		default:
			return fmt.Errorf("%s is not among %v", s, there)
		}
	}
	if known := w.servers(); len(there) != len(known) {
		return fmt.Errorf("the servers are %v, want %v", there, known)
	}
	return nil
}
