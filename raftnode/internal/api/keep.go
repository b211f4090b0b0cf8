package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/snapshot"
)

// keepState is how far a Place request has come in making its identity kept.
type keepState uint8

const (
	keepNotRequested keepState = iota
	keepRequested
	keepRecorded // a command of the request has made the identity kept
)

func keepStateOf(requested bool) keepState {
	if requested {
		return keepRequested
	}
	return keepNotRequested
}

// allowKeep returns an error if keep is set and the cluster cannot keep identities.
func allowKeep(ctx context.Context, t serving.Leader, keep bool) error {
	if !keep {
		return nil
	}
	return t.RequireLevel(ctx, fsm.LifecycleLevel, "always-on identities")
}

// markKept adds to the error of a request with keep that the identity is kept nevertheless, if it is.
func (p *placeOp) markKept(err error) error {
	if p.keep != keepRecorded {
		return err
	}
	reason, data, retry := apiv1.ReasonOf(err)
	if _, kept := p.Group.View().Kept(p.id); !kept || reason == "" {
		return err
	}
	if data == nil {
		data = map[string]string{}
	}
	data["kept"] = "true"
	message := status.Convert(err).Message() + "; it is always-on, so the cluster will try again until it is removed"
	return apiv1.Status(reason, message, data, retry).Err()
}

func tooManyKept(id placement.Identity) error {
	return apimsg.Errorf(apiv1.ReasonLimitReached, apimsg.IdentityData(id),
		"cannot make %v always-on: the limit of %d always-on identities is reached; nothing was changed", id, snapshot.KeptMax)
}

// ListKept returns a page of the kept identities. The page token is the last identity of the
// previous page, so any server can continue the list without keeping state.
func (s *Server) ListKept(ctx context.Context, req *apiv1.ListKeptRequest) (*apiv1.ListKeptResponse, error) {
	size := apimsg.PageSize(req.PageSize, apimsg.PageMax)
	after, err := base64.RawURLEncoding.DecodeString(req.PageToken)
	if err != nil {
		return nil, apimsg.Invalid("invalid page token: must be the next_page_token of ListKept")
	}
	v, err := s.QueryView(ctx, req)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.ListKeptResponse{Read: s.QueryInfo(ctx, req, v)}
	var last placement.Identity
	caller, describer := access.CallerOf(ctx), newKeptDescriber(v)
	for k := range v.KeptAfter(string(after)) {
		if !caller.MayUse(k.Identity.Kind) || !matchesKept(req, v, k.Identity) {
			continue
		}
		if len(resp.Kept) == size {
			resp.NextPageToken = base64.RawURLEncoding.EncodeToString([]byte(last.String()))
			break
		}
		resp.Kept, last = append(resp.Kept, describer.message(&k)), k.Identity
	}
	return resp, nil
}

// matchesKept reports whether an identity passes the request's filters.
func matchesKept(req *apiv1.ListKeptRequest, v *snapshot.View, id placement.Identity) bool {
	otherKind := req.Kind != "" && id.Kind != req.Kind
	if otherKind || !strings.HasPrefix(id.Key, req.Prefix) {
		return false
	}
	e, owner := v.Lookup(id)
	if req.Unsettled && e.Phase == placement.Settled {
		return false
	}
	return req.Member == "" || (owner != nil && string(owner.ID) == req.Member)
}

// keptDescriber builds the messages for the kept identities of one view.
type keptDescriber struct {
	view   *snapshot.View
	byKind map[string]string // see kindWaitsFor, which passes over all members
}

func newKeptDescriber(v *snapshot.View) keptDescriber { return keptDescriber{v, map[string]string{}} }

func (d keptDescriber) message(k *snapshot.Kept) *apiv1.KeptIdentity {
	e, owner := d.view.Lookup(k.Identity)
	m := &apiv1.KeptIdentity{Placement: apimsg.Placement(k.Identity, e, owner), Since: apimsg.Timestamp(k.Since)}
	if k.Near != (placement.Near{}) {
		m.Near = &apiv1.Near{Member: string(k.Near.Member), Label: k.Near.Label.Name, Value: k.Near.Label.Value}
	}
	if owner == nil {
		m.WaitsFor = d.waitsFor(k.Identity, e)
	}
	return m
}

// waitsFor describes what keeps an identity without an owner from being placed.
func (d keptDescriber) waitsFor(id placement.Identity, e placement.Entry) string {
	if b, ok := d.view.Block(snapshot.Subject{Identity: id}); ok {
		return "the end of its block: " + cmp.Or(b.Reason, "no reason given")
	}
	if _, ok := d.byKind[id.Kind]; !ok {
		d.byKind[id.Kind] = kindWaitsFor(d.view, id.Kind)
	}
	if e.Phase == placement.Tombstone {
		return cmp.Or(d.byKind[id.Kind], "all servers to see the end of its last placement")
	}
	return cmp.Or(d.byKind[id.Kind], "the leader's next attempt, which it paces by how fast the kind activates")
}

// keptWaitsMax is how many groups of waiting identities a status lists.
const keptWaitsMax = 16

// keptWaits groups the kept identities without a settled owner, of the kinds that the caller may
// use, by what they wait for.
func keptWaits(ctx context.Context, v *snapshot.View) (list []*apiv1.KeptWait) {
	type groupKey struct {
		kind    string
		phase   placement.Phase
		blocked bool
	}
	groups, describer, caller := map[groupKey]*apiv1.KeptWait{}, newKeptDescriber(v), access.CallerOf(ctx)
	for k := range v.KeptAfter("") {
		id := k.Identity
		e, owner := v.Lookup(id)
		if e.Phase == placement.Settled || !caller.MayUse(id.Kind) {
			continue
		}
		_, blocked := v.Block(snapshot.Subject{Identity: id})
		key := groupKey{id.Kind, e.Phase, blocked}
		g := groups[key]
		if g == nil {
			g = &apiv1.KeptWait{Kind: id.Kind, ExampleKey: id.Key, WaitsFor: describer.waitsFor(id, e)}
			if e.Phase == placement.Pending {
				g.WaitsFor = fmt.Sprintf("%s to activate it", owner.ID)
			}
			groups[key], list = g, append(list, g)
		}
		g.Count++
	}
	slices.SortStableFunc(list, func(a, b *apiv1.KeptWait) int { return cmp.Compare(b.Count, a.Count) })
	return list[:min(len(list), keptWaitsMax)]
}

// kindWaitsFor describes why no identity of a kind can be placed, or returns "".
func kindWaitsFor(v *snapshot.View, kind string) string {
	eligible, settings := v.Eligible(nil, kind), v.KindSettings(kind)
	if v.AwaitsMembers(kind) {
		return fmt.Sprintf("%d eligible members; there are %d", settings.MinMembers, len(eligible))
	}
	if len(eligible) == 0 {
		return "an eligible member"
	}
	if members, _ := v.WithRoom(kind); len(members) == 0 {
		return "a member with spare capacity"
	}
	if len(eligible) < int(settings.MinMembers) && v.Cluster.FeatureLevel < fsm.OfferLevel { // only the leader knows which
		return fmt.Sprintf("the leader's next attempt or, if all members were down at once, %d eligible members; there are %d",
			settings.MinMembers, len(eligible))
	}
	return ""
}
