package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// This file has the agent's part in the check of tables: it gets their IDs from the States, and stops a service that
// has a wrong table. Package keywork compares the IDs.

// askForTables returns the ID of the table of each kind that already has an open State. It omits a kind for which the
// service uses several tables, because the service's next version may add a table.
func (r *run) askForTables(ctx context.Context) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, r.config.HookTimeout)
	defer cancel()
	ids := map[string]string{}
	for _, kind := range r.table.Kinds {
		id, err := r.links.AskForTable(ctx, kind)
		if err != nil {
			r.report.warn("a State cannot open its table", "kind", kind, "error", err)
		}
		ids[kind] = id
	}
	return ids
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
					keywork.ErrOtherTable, kind, other)
			}
			if err != nil { // like the join, the check waits for the cluster
				r.report.warn("cannot list the members of a kind that has no State", "kind", kind, "error", err)
			}
			if !ctxtime.Wait(ctx, keywork.TablePollInterval) {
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
		isOtherLive := m.Name != r.config.Member.Name && m.State == placement.MemberLive
		if isOtherLive && !m.Cordoned && keywork.AnnouncesTable(m.Labels, kind) {
			return m.Name, nil
		}
	}
	return "", err
}

// checkStates checks the tables and the steps of the States that are open when the member has joined.
func (r *run) checkStates(ctx context.Context) error {
	if err := r.work.CheckTables(ctx); err != nil {
		return err
	}
	for _, kind := range r.table.Kinds {
		if err := r.links.CheckSteps(ctx, kind); err != nil {
			return err
		}
	}
	return nil
}

// checkTable implements [link.Config.CheckTable]. If the table is wrong, checkTable stops the service for good.
func (r *run) checkTable(ctx context.Context, kind, id string) error {
	ctx, cancel := context.WithTimeout(ctx, r.config.HookTimeout)
	defer cancel()
	select {
	case <-r.joined:
	case <-ctx.Done():
		return errNotJoined
	}
	err := r.work.CheckLateTable(ctx, kind, id)
	if errors.Is(err, keywork.ErrOtherTable) {
		r.service.Retire(err)
	}
	return err
}
