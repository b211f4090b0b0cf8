package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/createlabel"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file compares the settings of kinds with the members that host them.

// kindHosts lists, for each kind, the members that are live, or that an undrain would make live.
type kindHosts map[string][]*apiv1.Member

func (cmd *kindCmd) listHosts(ctx context.Context, c *lookupclient.Client) (kindHosts, error) {
	members, err := allMembers(ctx, cmd.App, c)
	if err != nil {
		return nil, err
	}
	hosts := kindHosts{}
	for _, m := range members {
		if m.State != apiv1.Member_LIVE && m.State != apiv1.Member_DRAINING {
			continue
		}
		for _, kind := range m.Kinds {
			hosts[kind] = append(hosts[kind], m)
		}
	}
	return hosts, nil
}

// creatorOf returns the name of an agent that has --create for a kind, or "".
func (hosts kindHosts) creatorOf(kind string) string {
	for _, m := range hosts[kind] {
		if slices.Contains(createlabel.Kinds(m.Labels), kind) {
			return m.Name
		}
	}
	return ""
}

// chooseStrategies fills in the strategies that a file omits. It returns a usage error if a setting would
// break an agent's --create, which can place a key on its own instance only with prefer-local.
func (hosts kindHosts) chooseStrategies(wanted []*apiv1.Kind, current map[string]*apiv1.Kind) error {
	preferLocal := placement.PreferLocal{}.Name()
	var errs []error
	for _, k := range wanted {
		agent := hosts.creatorOf(k.Name)
		if agent == "" {
			k.Strategy = cmp.Or(k.Strategy, defaultKind(k.Name).Strategy)
			continue
		}
		k.Strategy = cmp.Or(k.Strategy, preferLocal)
		// The agent changes these two settings only at its first creation. Until then, the output of
		// berth kind list has the old ones, and applying it again breaks nothing.
		have := current[k.Name]
		changesStrategy := k.Strategy != preferLocal && k.Strategy != have.GetStrategy()
		startsRebalancing := k.Rebalance && !have.GetRebalance()
		if changesStrategy || startsRebalancing {
			errs = append(errs, fmt.Errorf("the kind %s needs the strategy %s and no rebalancing, because the agent %s has --create for it",
				k.Name, preferLocal, agent))
		}
	}
	if errs == nil {
		return nil
	}
	return &cli.ExitError{Status: cli.ExitUsage, Err: errors.Join(errs...), Hint: "remove strategy and rebalance from such kinds in the file"}
}

// warnOfUnmetRequire warns if a kind has members, and none has its required labels.
func (cmd *kindCmd) warnOfUnmetRequire(k *apiv1.Kind, hosts kindHosts) {
	if cmd.Printer.Format.IsJSON() { // see Advise
		return
	}
	meetsRequire := func(m *apiv1.Member) bool { return hasLabels(m, k.Require) }
	if members := hosts[k.Name]; len(members) > 0 && !slices.ContainsFunc(members, meetsRequire) {
		cmd.Warn(fmt.Sprintf("no member that hosts %s has the labels %s, so new placements will fail", k.Name, requireText(k.Require)))
	}
}
