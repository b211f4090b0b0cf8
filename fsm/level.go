package fsm

import (
	"fmt"
	"slices"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// FeatureLevel is the highest feature level that this version supports. A level is a set of
// commands and fields.
const FeatureLevel = 9

// CallerLevel is the feature level from which a command may have a [Command.Caller]. It adds
// nothing else.
const CallerLevel = 2

// LifecycleLevel is the feature level at which the cluster acts on placements by itself: it keeps
// identities running, balances members, and isolates faulty identities and members.
const LifecycleLevel = 3

// OfferLevel is the feature level at which the leader may choose an owner itself, in an [Offer] or with
// [Command.Prefer]. It also adds cordons, and moves a crashed identity to another member.
const OfferLevel = 4

// AlarmLevel is the feature level from which an identity may have an alarm.
const AlarmLevel = 5

// BalanceLevel is the feature level from which a kind may have the strategy balanced, or be
// rebalanced by requests.
const BalanceLevel = 6

// PinLevel is the feature level from which a member may place an identity on itself, with [Place.On].
const PinLevel = 7

// RevocationLevel is the feature level from which the state holds revoked certificates, and the certificate
// of each server.
const RevocationLevel = 8

// TableLevel is the feature level from which the state holds a record of each kind's database table.
const TableLevel = 9

// RevocationFeature is the name of the [Feature] that [Revoke] needs.
const RevocationFeature = "revocations in the replicated state"

// PinFeature is the name of the [Feature] that [Place.On] needs.
const PinFeature = "placing an identity on its own member"

// BalancedFeature is the name of the [Feature] that [placement.Balanced] needs.
const BalancedFeature = "the strategy balanced"

// RebalanceByRequestsFeature is the name of the [Feature] that [placement.RebalanceByRequests] needs.
const RebalanceByRequestsFeature = "rebalancing by requests"

// FinalizedLevel is the first feature level that no use of a feature raises a cluster to. Only a new
// cluster reaches it by itself. An upgraded one needs an operator to finalize the upgrade.
const FinalizedLevel = 4

// features lists what each level enables, in the order of the levels. Operators see the names, also
// as the values of a metric's label, so a released name must not change.
var features = []Feature{
	{CallerLevel, "ownership of members and sessions"},
	{LifecycleLevel, "always-on identities"},
	{LifecycleLevel, "a minimum of members"},
	{LifecycleLevel, "the rebalancer"},
	{LifecycleLevel, "skipping unhealthy members"},
	{OfferLevel, CordonFeature},
	{OfferLevel, "retrying a crashed identity on another member"},
	{OfferLevel, "choosing a member that is not saturated"},
	{OfferLevel, "confirming a placement in one commit"},
	{OfferLevel, "recording that a kind waits for members after an outage"},
	{OfferLevel, "ignoring a remove with an outdated epoch during a move"},
	{AlarmLevel, AlarmFeature},
	{BalanceLevel, BalancedFeature},
	{BalanceLevel, RebalanceByRequestsFeature},
	{PinLevel, PinFeature},
	{RevocationLevel, RevocationFeature},
	{ServerSettingsLevel, "shared settings in the replicated state"},
	{TableLevel, TableFeature},
	{TableLevel, "warning of writes that a database has lost"},
}

// Feature is a behavior that a cluster has from a feature level on.
type Feature struct {
	Level uint32
	Name  string
}

// Features returns the features of all levels that this version supports.
func Features() []Feature { return slices.Clone(features) }

// FeaturesBetween returns the names of the features that a cluster gains if its level rises from
// one level to another.
func FeaturesBetween(from, to uint32) (names []string) {
	for _, f := range features {
		if from < f.Level && f.Level <= to {
			names = append(names, f.Name)
		}
	}
	return names
}

// firstLevel is the level that the first Start sets. It must not depend on the binary, because
// servers of different versions apply that entry. The leader of a new cluster raises the level once
// it knows their versions.
const firstLevel = 1

// minLevels holds the minimum feature level of each command that was added after firstLevel.
var minLevels = map[op]uint32{
	opSetRebalancer: LifecycleLevel,
	opSetHealth:     LifecycleLevel,
	opCordon:        OfferLevel,
	opAwaitMembers:  OfferLevel,
	opSetAlarm:      AlarmLevel,
	opEndAlarm:      AlarmLevel,
	opClearAlarm:    AlarmLevel,

	opSetServerSettings: ServerSettingsLevel,
	opRevoke:            RevocationLevel,
	opReportTable:       TableLevel,
	opAcceptTable:       TableLevel,

	opSetDefaultStrategy: DefaultStrategyLevel,
}

// SetFeatureLevel raises the cluster's feature level. The leader proposes it only if all servers
// have announced support for it. The level is never lowered.
//
// Verdicts: Done, Already, or LevelNotReached if a registered server has not announced the level.
type SetFeatureLevel struct{ Level uint32 }

// Validate checks that the level is set.
func (c *SetFeatureLevel) Validate() error {
	if c.Level == 0 {
		return fmt.Errorf("the level is zero")
	}
	return nil
}

// CheckLevel returns [ErrFeatureLevel] if v's feature level is higher than understood, the level
// that the caller supports. The caller must not apply entries to such a state, because it would
// diverge from the other replicas.
func CheckLevel(v *snapshot.View, understood uint32) error {
	if level := v.Cluster.FeatureLevel; level > understood {
		return levelError(level, understood)
	}
	return nil
}

func levelError(level, understood uint32) error {
	return fmt.Errorf("%w: it needs feature level %d, this version has %d", ErrFeatureLevel, level, understood)
}

// levelAllows reports whether the cluster's feature level allows the command.
func (m *Machine) levelAllows(op op) bool { return minLevels[op] <= m.edit.View().Cluster.FeatureLevel }

func (m *Machine) applySetFeatureLevel(b []byte) (Result, error) {
	c, err := decodeSetFeatureLevel(b)
	if err != nil || c.Validate() != nil {
		return Result{Verdict: placement.Invalid}, err
	}
	cluster := m.edit.View().Cluster
	if c.Level <= cluster.FeatureLevel {
		return Result{Verdict: placement.Already}, nil
	}
	if !allServersSupport(m.edit.View(), c.Level) {
		return Result{Verdict: placement.LevelNotReached}, nil
	}
	if c.Level > m.Level {
		return Result{}, levelError(c.Level, m.Level)
	}
	cluster.FeatureLevel = c.Level
	m.edit.SetCluster(cluster)
	return Result{Verdict: placement.Done}, nil
}

// allServersSupport reports whether at least one server is registered and all of them support
// level.
func allServersSupport(v *snapshot.View, level uint32) bool {
	found := false
	for s := range v.Servers() {
		if s.Removed {
			continue
		}
		if s.FeatureLevel < level {
			return false
		}
		found = true
	}
	return found
}
