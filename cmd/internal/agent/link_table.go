package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file keeps instances that use different tables from serving the same kind. That happens if one
// instance has a wrong database address, for example, and a key that moved to it would find another value.
// Each member announces the ID of each kind's table in a label, as a Go service with sqlstate does. The
// oldest member's table counts as the right one.
//
// A kind for which one service uses several tables is not checked, because the service's next version may
// add a table.

const (
	tableLabelPrefix = "berth.table."
	// tableRetryDelay is the delay before compareTable lists the members again.
	tableRetryDelay = 250 * time.Millisecond
)

var errOtherTable = errors.New("instances with different tables cannot serve one kind")

// tableCheck records which tables a run has announced, and which it has found to match those of other
// members.
type tableCheck struct {
	announced map[string]string // the table's ID by kind; complete before the member joins
	joined    chan struct{}     // closed once the member has joined, and its announced tables match
	accepted  sync.Map          // by kind, the ID of the table that has passed compareTable
}

// announceTables returns the given labels, plus one for the table of each kind that already has an open
// State. It omits a label that would exceed the limits of labels.
func (r *run) announceTables(ctx context.Context, labels map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, labels)
	ctx, cancel := context.WithTimeout(ctx, r.config.HookTimeout)
	defer cancel()
	for _, kind := range r.table.Kinds {
		id, err := r.links.AskForTable(ctx, kind)
		if err != nil {
			r.report.warn("a State cannot open its table", "kind", kind, "error", err)
		}
		name := tableLabelPrefix + kind
		if id != "" && len(name) <= placement.LabelBytesMax && len(all) < placement.MemberLabelsMax {
			all[name], r.tables.announced[kind] = id, id
		}
	}
	return all
}

// checkRoutesWithoutState fails if the service uses berth-state, but has no State for a routed kind that another
// member stores in a table. That is usually a route for the receiver of a message. The route would make this agent
// take a share of the other service's keys, which its own service cannot serve.
//
// The check precedes the join, so that the member gets no key meanwhile. A service may open its States one by one,
// so a missing State gets --hook-timeout to appear.
func (r *run) checkRoutesWithoutState(ctx context.Context) error {
	if !slices.ContainsFunc(r.table.Kinds, r.links.Stores) {
		return nil
	}
	deadline := time.Now().Add(r.config.HookTimeout)
	for _, kind := range r.table.Kinds {
		for !r.links.Stores(kind) {
			other, err := r.findMemberWithTable(ctx, kind)
			if err == nil && other == "" {
				break
			}
			if err == nil && time.Now().After(deadline) {
				return fmt.Errorf("%w: this service has no State for the kind %s, which %s keeps in a table; "+
					"remove the kind's --route, which a sender of messages does not need, or open its State when the service starts",
					errOtherTable, kind, other)
			}
			if err != nil { // like the join, the check waits for the cluster
				r.report.warn("cannot list the members of a kind that has no State", "kind", kind, "error", err)
			}
			if !ctxtime.Wait(ctx, tableRetryDelay) {
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// findMemberWithTable returns the name of another member that announces a table for the kind, or "". It ignores
// cordoned members, which may be about to leave.
func (r *run) findMemberWithTable(ctx context.Context, kind string) (placement.MemberID, error) {
	members, err := r.client.Members(ctx, lookupclient.MemberFilter{Kind: kind, Cordons: true})
	for _, m := range members {
		if r.hasTableLabel(m, kind) && !m.Cordoned {
			return m.Name, nil
		}
	}
	return "", err
}

// hasTableLabel reports whether m is another live member that announces a table for the kind.
func (r *run) hasTableLabel(m lookupclient.MemberInfo, kind string) bool {
	return m.Name != r.config.Member.Name && m.State == placement.MemberLive && m.Labels[tableLabelPrefix+kind] != ""
}

// checkAnnouncedTables compares the announced tables with those of the members that have joined earlier. It
// must run after the join: if two members start together, the later one is then sure to see the earlier.
func (r *run) checkAnnouncedTables(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.config.StartTimeout)
	defer cancel()
	for kind, id := range r.tables.announced {
		isOlder := func(m lookupclient.MemberInfo) bool { return m.Incarnation < r.incarnation }
		if err := r.compareTable(ctx, kind, id, isOlder); err != nil {
			return err
		}
	}
	close(r.tables.joined)
	return nil
}

// checkTable implements [link.Config.CheckTable]. A State that has opened after the join was not announced,
// so its table is compared with those of all other members. If it differs, checkTable stops the service for
// good.
func (r *run) checkTable(ctx context.Context, kind, id string) error {
	ctx, cancel := context.WithTimeout(ctx, r.config.HookTimeout)
	defer cancel()
	select {
	case <-r.tables.joined:
	case <-ctx.Done():
		return errNotJoined
	}
	if accepted, _ := r.tables.accepted.Load(kind); accepted == id {
		return nil
	}
	err := r.compareTable(ctx, kind, id, func(lookupclient.MemberInfo) bool { return true })
	if errors.Is(err, errOtherTable) {
		r.service.Retire(err)
	}
	return err
}

// compareTable returns an error if the oldest of the other members uses a different table for the kind. It
// considers only live members that announce a table, and for which counts returns true. If the oldest is
// cordoned, it may be about to leave, so compareTable then retries until ctx is done. It also retries if it
// cannot list the members.
func (r *run) compareTable(ctx context.Context, kind, id string, counts func(lookupclient.MemberInfo) bool) error {
	label := tableLabelPrefix + kind
	for {
		members, err := r.client.Members(ctx, lookupclient.MemberFilter{Kind: kind, Cordons: true})
		members = slices.DeleteFunc(members, func(m lookupclient.MemberInfo) bool {
			return !r.hasTableLabel(m, kind) || !counts(m)
		})
		slices.SortFunc(members, func(a, b lookupclient.MemberInfo) int { return cmp.Compare(a.Incarnation, b.Incarnation) })
		switch {
		case err != nil:
			err = fmt.Errorf("cannot compare the table of the kind %s with those of the other members: %w", kind, err)
		case len(members) == 0 || members[0].Labels[label] == id:
			r.tables.accepted.Store(kind, id)
			return nil
		default:
			oldest := members[0]
			err = fmt.Errorf("%w: this service keeps the kind %s in the table with the ID %s, and %s in that with the ID %s; "+
				"correct the database's address and the table's name, or give each service its own kind",
				errOtherTable, kind, id, oldest.Name, oldest.Labels[label])
			if !oldest.Cordoned {
				return err
			}
		}
		if !ctxtime.Wait(ctx, tableRetryDelay) {
			return err
		}
	}
}
