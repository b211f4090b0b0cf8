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

// This file keeps instances with different tables from serving one kind: a key that moved would find
// another value. A member announces the ID of each kind's table in a label, as one with sqlstate does,
// and the oldest member decides.
//
// A kind that has several tables in one service is not checked, because the next release may add one.

const (
	tableLabelPrefix = "berth.table."
	// tableRetryDelay precedes another listing of the members.
	tableRetryDelay = 250 * time.Millisecond
)

var errOtherTable = errors.New("instances with different tables cannot serve one kind")

// tableCheck has the tables that a run has compared with those of other members.
type tableCheck struct {
	announced map[string]string // the ID for each kind; complete before the member joins
	joined    chan struct{}     // closed once the announced ones are accepted
	accepted  sync.Map          // the ID for each kind
}

// announceTables returns the member's labels, with those for the tables of the States that are open.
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

// checkAnnouncedTables compares them with those of the older members. It must follow the join, so that
// of two members that start together, one sees the other.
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

// checkTable implements [link.Config.CheckTable]. It stops the service if a State that has opened since
// the join has another table than the other members.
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

// compareTable accepts a table unless the oldest of the members that count has another. It waits for a
// cordoned member, which may be stopping.
func (r *run) compareTable(ctx context.Context, kind, id string, counts func(lookupclient.MemberInfo) bool) error {
	label := tableLabelPrefix + kind
	for {
		members, err := r.client.Members(ctx, lookupclient.MemberFilter{Kind: kind, Cordons: true})
		members = slices.DeleteFunc(members, func(m lookupclient.MemberInfo) bool {
			return m.Name == r.config.Member.Name || m.State != placement.MemberLive || m.Labels[label] == "" || !counts(m)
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
