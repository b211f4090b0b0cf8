package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// addBlocks adds temporary blocks of members and identities after time from, in one plan out of
// three. It leaves the rest of the plan unchanged.
func (p *Plan) addBlocks(r *rand.Rand, from time.Duration) {
	if r.IntN(3) > 0 {
		return
	}
	for range 2 + r.IntN(3) {
		f := Fault{
			Kind:  Block,
			At:    between(r, from, p.Length),
			For:   between(r, 500*time.Millisecond, 8*time.Second),
			Hosts: []string{fmt.Sprint("m", r.IntN(p.Members)+1)},
		}
		if r.IntN(2) == 0 {
			f.Kind, f.Hosts = BlockIdentity, nil
		}
		p.Faults = append(p.Faults, f)
	}
}

// hasBlocks reports whether the plan blocks a member or an identity.
func (p *Plan) hasBlocks() bool {
	return slices.ContainsFunc(p.Faults, func(f Fault) bool { return f.Kind == Block || f.Kind == BlockIdentity })
}

// block blocks a member or an unpinned identity for the duration of f. Blocking an identity makes
// its owner stop it, so the history records a removal with an unknown outcome. The operator's host
// is never partitioned, so the calls can complete in time.
func (w *world) block(f Fault) {
	client := w.client("operator")
	defer func() { _ = client.Close() }()
	name := fmt.Sprint("operator-", f.At.Milliseconds())
	subject := ""
	if f.Kind == Block {
		subject = f.Hosts[0]
	} else {
		id := identity(min(time.Duration(w.journal.now()), w.Length-1), pinned+w.drawInt(identities-pinned))
		subject = id.String()
		op := w.journal.Invoke(history.Call{Client: fmt.Sprint("blocker-", f.At.Milliseconds()), F: history.Remove, Identity: subject})
		defer func() {
			w.journal.Record(history.Event{Unknown: &history.Answer{Op: op, Message: "the identity was blocked"}})
		}()
	}
	begin := time.Now()
	w.eventually(time.Now(), "the operator blocks "+subject, func(ctx context.Context) error {
		return workload.Block(ctx, w.journal, name, client.Conn(), subject, true)
	})
	time.Sleep(time.Until(begin.Add(f.For)))
	w.eventually(time.Now(), "the operator unblocks "+subject, func(ctx context.Context) error {
		return workload.Block(ctx, w.journal, name, client.Conn(), subject, false)
	})
}
