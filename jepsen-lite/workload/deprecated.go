package workload

import (
	"context"
	"math/rand/v2"

	"github.com/berth/berth/jepsen-lite/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// Deprecated: Use [LockRequest].
type Wish = LockRequest

// Deprecated: Use [ClientProcessConfig].
type AskerConfig = ClientProcessConfig

// Deprecated: Use [DrawLockRequest].
func DrawWish(r *rand.Rand, exclusive []string, suffix string) Wish {
	return DrawLockRequest(r, exclusive, suffix)
}

// Deprecated: Use [RunClientProcess].
func RunAsker(ctx context.Context, c AskerConfig, ready func()) error {
	return RunClientProcess(ctx, c, ready)
}

// Deprecated: Use [OnDemandIdentities].
func Summoned(kind string) []placement.Identity { return OnDemandIdentities(kind) }

// Deprecated: Use [ActivateOnDemand].
func Summon(ctx context.Context, r *rand.Rand, m *lookupclient.Member, kind string) {
	ActivateOnDemand(ctx, r, m, kind)
}

// Deprecated: Use [DisplaceOnDemand].
func Dismiss(ctx context.Context, r *rand.Rand, c *lookupclient.Client, kind string, members []string) {
	DisplaceOnDemand(ctx, r, c, kind, members)
}

// Deprecated: Use [Coverage.StartRound].
func (c *Coverage) Anew() { c.StartRound() }

// Deprecated: Use [Coverage.Pending].
func (c *Coverage) Owed() []history.F { return c.Pending() }

// Deprecated: Use [Clients.StartRound].
func (w *Clients) Again() { w.StartRound() }
