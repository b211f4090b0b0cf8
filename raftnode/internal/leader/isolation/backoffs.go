package isolation

import (
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/lease"
	"github.com/berth/berth/snapshot"
)

const (
	// sharedAfter is how many identities of a kind must fail to load before the cause counts as shared.
	// As with a member's health, one or two can be a coincidence.
	sharedAfter = unhealthyAfter
	// sharedWithin is how recent those failures must be. It exceeds the longest backoff.
	sharedWithin = 2 * placement.ShortBlockMs * time.Millisecond
)

// Backoffs keeps the backoff of an identity from growing if the failure is not its own. The state
// machine counts every failed load as a crash. But if several identities of a kind load on no member,
// their database is the likely cause, and they must be served soon after it returns.
//
// The zero value is ready to use.
type Backoffs struct {
	latest  map[string][]failedLoad // by kind: of up to sharedAfter identities, oldest first
	tooLong []snapshot.Block
}

// failedLoad is a placement that has failed on all its candidates.
type failedLoad struct {
	key string
	at  lease.Instant
}

// Observe records a failed load, or the block that follows it.
func (b *Backoffs) Observe(c *fsm.Change, now lease.Instant) {
	if c.Failed == nil || !c.Failed.Code.Crash() || c.Before.Phase != placement.Pending {
		return
	}
	loads := b.latest[c.Identity.Kind]
	switch {
	case c.Type == fsm.RetryThrottled:
		shared := len(loads) == sharedAfter && now.Sub(loads[0].at) <= sharedWithin
		if shared && placement.CrashBackoffMs(c.Block.Crashes) > placement.CrashBackoffMinMs {
			b.tooLong = append(b.tooLong, c.Block.Block)
		}
	case c.Type == fsm.PlacementChanged && c.Entry.Phase != placement.Pending:
		loads = slices.DeleteFunc(loads, func(l failedLoad) bool { return l.key == c.Identity.Key })
		loads = append(loads, failedLoad{c.Identity.Key, now})
		if b.latest == nil {
			b.latest = map[string][]failedLoad{}
		}
		b.latest[c.Identity.Kind] = loads[max(0, len(loads)-sharedAfter):]
	}
}

// Step returns at most limit commands that shorten blocks to the minimum backoff. If a command fails,
// its block keeps its length. Below [fsm.OfferLevel] Step returns none, because such a command could
// replace an operator's block.
func (b *Backoffs) Step(v *snapshot.View, now lease.Instant, limit int) (commands []fsm.Body) {
	maps.DeleteFunc(b.latest, func(_ string, loads []failedLoad) bool { return now.Sub(loads[len(loads)-1].at) > sharedWithin })
	b.tooLong = slices.DeleteFunc(b.tooLong, func(block snapshot.Block) bool {
		if current, _ := v.Block(block.Subject); current != block || v.Cluster.FeatureLevel < fsm.OfferLevel {
			return true
		}
		if len(commands) >= limit {
			return false
		}
		commands = append(commands, &fsm.Block{
			Subject: block.Subject,
			By:      block.By,
			Reason:  block.Reason,
			Until:   block.Since + placement.CrashBackoffMinMs,
		})
		return true
	})
	return commands
}
