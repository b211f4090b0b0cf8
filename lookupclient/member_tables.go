package lookupclient

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file keeps a member from joining if it stores a kind in another database than the kind's other members
// do. An identity that moved to such a member would not find its stored value.
//
// Each member announces the [Store.ID] of each kind's table in a label. It compares the labels only after it
// has joined, so if two members start together, at least the later one sees the other's label.

const (
	// tableLabelPrefix, followed by the name of a kind, is the name of the label with the ID of that kind's
	// table.
	tableLabelPrefix = "berth.table."
	// tablePollInterval is how often the check lists the members again while it has no final result.
	tablePollInterval = 250 * time.Millisecond
)

// tableCheck compares the database tables of a new member with those of the other members.
type tableCheck struct {
	ids  map[string]string // the ID of each kind's table
	done chan struct{}     // closed once err is final
	err  error
}

// newTableCheck adds the labels to config, which must be valid. The cluster can place identities on the
// member before the check has finished, so newTableCheck also makes each Kind.Activate wait for the result.
func newTableCheck(config *MemberConfig) *tableCheck {
	c := &tableCheck{ids: map[string]string{}, done: make(chan struct{})}
	kinds, labels := maps.Clone(config.Kinds), map[string]string{}
	maps.Copy(labels, config.Labels)
	for _, name := range slices.Sorted(maps.Keys(kinds)) {
		k := kinds[name]
		if k.state == nil || k.state.storeID() == "" {
			continue
		}
		c.ids[name] = k.state.storeID()
		label := tableLabelPrefix + name
		// A member whose label would exceed a limit announces no ID, but still compares its ID with the others.
		if len(label) <= placement.LabelBytesMax && len(labels) < placement.MemberLabelsMax {
			labels[label] = c.ids[name]
		}
		k.Activate = c.delay(k.Activate)
		kinds[name] = k
	}
	if len(c.ids) > 0 {
		config.Kinds, config.Labels = kinds, labels
	}
	return c
}

// delay returns a function that calls activate only after the check has passed.
func (c *tableCheck) delay(activate func(context.Context, *Activation) error) func(context.Context, *Activation) error {
	return func(ctx context.Context, a *Activation) error {
		select {
		case <-c.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if c.err != nil || activate == nil {
			return c.err
		}
		return activate(ctx, a)
	}
}

// run checks a member that has just joined. If the check fails, the member leaves the cluster and is closed.
func (c *tableCheck) run(ctx context.Context, m *Member) error {
	if len(c.ids) == 0 {
		return nil
	}
	c.err = c.await(ctx, m)
	close(c.done)
	if c.err != nil {
		m.EndLinger()
		_ = m.Leave(ctx) // if Leave fails, the cluster removes the member when its lease expires
		m.Close()
	}
	return c.err
}

// await repeats the comparison until its result is final, or ctx is done.
func (c *tableCheck) await(ctx context.Context, m *Member) error {
	var cause error
	for {
		isFinal, err := c.compare(ctx, m)
		if isFinal {
			return err
		}
		// Once ctx is done, err may only report that cancellation. The previous error is then more informative.
		if cause == nil || ctx.Err() == nil {
			cause = err
		}
		if !ctxtime.Wait(ctx, tablePollInterval) || m.ctx.Err() != nil || m.client.isClosed() {
			return cause
		}
	}
}

// compare returns an error if the oldest live member that announces a table for a kind has another table than
// this member. Only the oldest member counts, because a younger one may be about to fail this check itself.
// The result is not final if the members cannot be listed, or if that oldest member may be about to leave.
func (c *tableCheck) compare(ctx context.Context, m *Member) (isFinal bool, _ error) {
	var live []*apiv1.Member
	err := m.client.visitMembers(ctx, func(other *apiv1.Member) {
		if other.State == apiv1.Member_LIVE {
			live = append(live, other)
		}
	})
	if err != nil {
		return false, fmt.Errorf("join: list the members to compare their tables: %w", err)
	}
	slices.SortFunc(live, func(a, b *apiv1.Member) int { return cmp.Compare(a.Incarnation, b.Incarnation) })
	for _, kind := range slices.Sorted(maps.Keys(c.ids)) {
		label := tableLabelPrefix + kind
		i := slices.IndexFunc(live, func(other *apiv1.Member) bool { return other.Labels[label] != "" })
		if i < 0 || live[i].Labels[label] == c.ids[kind] {
			continue
		}
		oldest := live[i]
		mayBeStopping := oldest.Cordoned // a leaving member cordons itself while it lingers or hands over
		return !mayBeStopping, fmt.Errorf("%w: join: kind %s has another table here (ID %s) than on member %s (ID %s); "+
			"give all processes the same database, or a full copy of it", ErrInvalid, kind, c.ids[kind], oldest.Name, oldest.Labels[label])
	}
	return true, nil
}
