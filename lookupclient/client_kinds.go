package lookupclient

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// KindInfo holds a kind's settings in the cluster. [KindUpdate] describes them.
type KindInfo struct {
	Name           string
	Strategy       string
	Attempts       int
	Settle         placement.SettleMode
	Require        map[string]string
	MemberCapacity int
	ConfirmWithin  time.Duration
	MinMembers     int
	Rebalance      bool
	RebalanceBy    placement.RebalanceBy // empty for the default

	// Members is the number of live members that host the kind, regardless of their labels.
	Members int
	// AwaitsMembers indicates that the kind has yet to reach MinMembers, so that placing one of its
	// identities fails with [ErrTooFewMembers].
	AwaitsMembers bool
}

func kindInfoOf(k *apiv1.Kind) KindInfo {
	return KindInfo{
		Name: k.GetName(), Strategy: k.GetStrategy(), Attempts: int(k.GetAttempts()), Settle: placement.SettleModeNamed(k.GetSettle()),
		Require: k.GetRequire(), MemberCapacity: int(k.GetMemberCapacity()), ConfirmWithin: k.GetConfirmWithin().AsDuration(),
		MinMembers: int(k.GetMinMembers()), Rebalance: k.GetRebalance(), Members: int(k.GetMembers()), AwaitsMembers: k.GetAwaitsMembers(),
		RebalanceBy: placement.RebalanceBy(k.GetRebalanceBy()),
	}
}

// KindUpdate holds the settings that [Client.SetKind] changes. A field with its zero value leaves
// the setting unchanged. A setting for which zero is a valid value is a pointer, such as new(0).
type KindUpdate struct {
	// Strategy chooses the owner. It is one of [placement.StrategyNames].
	Strategy string
	// Attempts is the number of candidates to try before a placement fails, 1 to 16.
	Attempts int
	// Settle determines whether a placement needs its owner's confirmation.
	Settle placement.SettleMode
	// Require replaces the labels that an owner must have, at most four. An empty map that is not
	// nil clears them.
	Require map[string]string
	// MemberCapacity is the maximum number of the kind's identities per member. Zero means no limit.
	MemberCapacity *int
	// ConfirmWithin is how long an owner may take to confirm, 100ms to 10m. Zero selects the
	// servers' default.
	ConfirmWithin *time.Duration
	// MinMembers is the number of eligible members that the kind needs before its first identity is
	// placed. After that, it applies again only once all its members were down at the same time.
	// Zero and one mean no minimum.
	MinMembers *int
	// Rebalance lets the leader move identities of the kind to even out the members.
	Rebalance *bool
	// RebalanceBy is what the leader evens out while Rebalance is on: "identities", which is the
	// default, or "requests", which needs feature level 6. For that value, the client first fetches
	// the cluster's status to check the leader's version.
	RebalanceBy placement.RebalanceBy
}

// request converts the update. The server validates whatever the message can represent.
func (u *KindUpdate) request(name string) (req *apiv1.SetKindRequest, err error) {
	count := func(field string, n *int) *uint32 {
		if n == nil {
			return nil
		}
		if *n < 0 || int64(*n) > math.MaxUint32 {
			err = &Error{Reason: apiv1.ReasonInvalidArgument, Message: fmt.Sprintf("invalid %s %d: out of range", field, *n)}
		}
		return new(uint32(*n))
	}
	req = &apiv1.SetKindRequest{
		Name: name, Strategy: u.Strategy, Attempts: *count("Attempts", &u.Attempts), Settle: u.Settle.String(),
		Require: u.Require, NoRequire: u.Require != nil && len(u.Require) == 0,
		MemberCapacity: count("MemberCapacity", u.MemberCapacity), MinMembers: count("MinMembers", u.MinMembers), Rebalance: u.Rebalance,
		RebalanceBy: string(u.RebalanceBy),
	}
	if u.ConfirmWithin != nil {
		req.ConfirmWithin = durationpb.New(*u.ConfirmWithin)
	}
	return req, err
}

// SetKind changes the settings of a kind, which no member needs to host yet, and returns all its
// settings. Existing placements do not move. It is idempotent, so a program may call it at every
// start. With TLS, it needs the operator role.
//
// SetKind returns [ErrInvalid], [ErrLimit], [ErrUnavailable] or [ErrOutcomeUnknown]. If the cluster's
// feature level is too low for a setting, the [*Error] has the reason UNSUPPORTED_VERSION.
func (c *Client) SetKind(ctx context.Context, name string, u KindUpdate) (KindInfo, error) {
	req, err := u.request(name)
	if err != nil {
		return KindInfo{}, err
	}
	resp, err := apiv1.NewKindsClient(c.conn).SetKind(ctx, req)
	if err != nil {
		return KindInfo{}, err
	}
	return kindInfoOf(resp.Kind), nil
}

// Kinds returns every kind that a member hosts or has hosted, or that has been configured, sorted by
// name.
func (c *Client) Kinds(ctx context.Context) (list []KindInfo, err error) {
	for req := (&apiv1.ListKindsRequest{}); ; {
		resp, err := apiv1.NewKindsClient(c.conn).ListKinds(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, k := range resp.Kinds {
			list = append(list, kindInfoOf(k))
		}
		req.PageToken = resp.NextPageToken
		if req.PageToken == "" {
			return list, nil
		}
	}
}

// Kind returns the settings of one of [Client.Kinds]. found is false for any other name.
func (c *Client) Kind(ctx context.Context, name string) (k KindInfo, found bool, err error) {
	list, err := c.Kinds(ctx)
	i := slices.IndexFunc(list, func(k KindInfo) bool { return k.Name == name })
	if i < 0 {
		return KindInfo{}, false, err
	}
	return list[i], true, nil
}
