package api

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/oklog/ulid/v2"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/group"
	"github.com/berth/berth/raftnode/internal/leader"
	"github.com/berth/berth/snapshot"
)

// tenured is the group and the driver of a server that leads.
type leaderHandle struct {
	group  *group.Group
	driver *leader.Driver
}

// tenure returns what a leader works with, or the error of a server that does not lead.
func (s *Server) requireLeader() (leaderHandle, error) {
	g, err := s.group()
	if err != nil {
		return leaderHandle{}, err
	}
	d := s.backend.Driver()
	if d == nil {
		return leaderHandle{}, outcomeError(group.ErrNotLeader)
	}
	return leaderHandle{g, d}, nil
}

// requestOf reads what makes retries of a change safe.
func requestOf(r *apiv1.Retry) (c fsm.Command, err error) {
	if r.GetRequestId() == "" {
		return c, nil
	}
	id, err := ulid.ParseStrict(r.RequestId)
	if err != nil || id == (ulid.ULID{}) { // zero stands for none
		return c, invalid("invalid request ID %.40q: must be a nonzero ULID", r.RequestId)
	}
	c.Request = snapshot.RequestID(id)
	if r.KnownIndex == math.MaxUint64 {
		return c, invalid("invalid known index %d: out of range", r.KnownIndex)
	}
	if c.Again = r.Again; r.Again || r.KnownIndex != 0 {
		c.Since = r.KnownIndex + 1
	}
	return c, nil
}

// nearOf checks where a request comes from.
func nearOf(n *apiv1.Near) (placement.Near, error) {
	near := placement.Near{Member: placement.MemberID(n.GetMember()), Label: placement.Label{Name: n.GetLabel(), Value: n.GetValue()}}
	if err := near.Validate(); err != nil {
		return near, invalid("near: %v", err)
	}
	return near, nil
}

// Place gives an identity an owner and waits until it is settled.
func (s *Server) Place(ctx context.Context, req *apiv1.PlaceRequest) (*apiv1.PlaceResponse, error) {
	id, err := identityOf(req.Kind, req.Key)
	if err != nil {
		return nil, err
	}
	near, err := nearOf(req.Near)
	if err != nil {
		return nil, err
	}
	command, err := requestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.requireLeader()
	if err != nil {
		return nil, err
	}
	admitted, err := s.admission.admit(ctx, t, near, id)
	if err != nil {
		return nil, err
	}
	defer admitted.done()
	if err := s.quota(t.group.View()).check(id, command.Again); err != nil {
		return nil, err
	}
	command.Body = &fsm.Place{Identity: id, Near: near}
	p := placeOp{leaderHandle: t, server: s, id: id, command: command}
	if err := p.propose(ctx); err != nil {
		return nil, err
	}
	admitted.committed()
	within, span := s.startSpan(ctx, "settle")
	v, err := p.settle(within)
	endSpan(span, err)
	if err != nil {
		return nil, err
	}
	e, owner := v.Lookup(id)
	return &apiv1.PlaceResponse{Placement: placementMessage(id, e, owner), Created: p.made(e), Read: s.readInfo(ctx, v)}, nil
}

// BatchPlace places identities and waits for all of them.
func (s *Server) BatchPlace(ctx context.Context, req *apiv1.BatchPlaceRequest) (*apiv1.BatchPlaceResponse, error) {
	if len(req.Identities) > BatchMax {
		return nil, invalid("%d identities, at most %d are allowed in one batch", len(req.Identities), BatchMax)
	}
	near, err := nearOf(req.Near)
	if err != nil {
		return nil, err
	}
	base, err := requestOf(req.Retry)
	if err != nil {
		return nil, err
	}
	t, err := s.requireLeader()
	if err != nil {
		return nil, err
	}
	ids := make([]placement.Identity, len(req.Identities))
	for i, x := range req.Identities {
		ids[i] = placement.Identity{Kind: x.GetKind(), Key: x.GetKey()}
	}
	admitted, err := s.admission.admit(ctx, t, near, ids...)
	if err != nil {
		return nil, err
	}
	defer admitted.done()
	room := s.quota(t.group.View())
	results := make([]*apiv1.PlaceResult, len(req.Identities))
	var all []*placeOp
	var commands [][]byte
	var at []int
	for i, x := range req.Identities {
		id, err := identityOf(x.GetKind(), x.GetKey())
		if err == nil {
			err = room.check(id, base.Again)
		}
		if err != nil {
			results[i] = &apiv1.PlaceResult{Error: itemError(err)}
			continue
		}
		command := base
		command.Request = itemRequest(base.Request, i)
		command.Body = &fsm.Place{Identity: id, Near: near}
		encoded, err := fsm.Encode(command)
		if err != nil {
			results[i] = &apiv1.PlaceResult{Error: itemError(invalid("%v", err))}
			continue
		}
		all, commands, at = append(all, &placeOp{leaderHandle: t, server: s, id: id, command: command}), append(commands, encoded), append(at, i)
	}
	outcomes, err := t.group.ProposeAll(ctx, commands)
	if err != nil {
		return nil, outcomeError(err)
	}
	admitted.committed()
	v := t.group.View()
	within, span := s.startSpan(ctx, "settle")
	defer endSpan(span, nil)
	for n, p := range all {
		var err error
		if err = p.handleResult(outcomes[n].Result, outcomes[n].Err); err == nil {
			v, err = p.settle(within)
		}
		if retryableAtNextLeader(err) && ctx.Err() == nil {
			return nil, fail(apiv1.ReasonOutcomeUnknown, nil, "outcome unknown for %v and possibly other identities: %s", p.id, status.Convert(err).Message())
		}
		results[at[n]] = p.result(v, err)
	}
	return &apiv1.BatchPlaceResponse{Results: results, Read: s.readInfo(ctx, v)}, nil
}

// room says whether there may be more placements.
type placementQuota struct {
	view  *snapshot.View
	limit int // that there may be, and there are as many; zero when there are fewer
}

// room looks how many placements there are. Calls that come at one moment may pass the limit by
// what they place.
func (s *Server) quota(v *snapshot.View) placementQuota {
	most := s.backend.Self().PlacementsMax
	if most == 0 || v.RecordCount() < most { // the members' loads need not be added up
		return placementQuota{}
	}
	if settled, pending := v.Count(); settled+pending < most {
		return placementQuota{}
	}
	return placementQuota{v, most}
}

// refuse is the error for an identity that would be one more. What an earlier attempt of the
// request may have placed is looked for.
func (r placementQuota) check(id placement.Identity, again bool) error {
	if r.limit == 0 || again {
		return nil
	}
	if e, _ := r.view.Lookup(id); e.Phase != placement.Absent {
		return nil
	}
	return fail(apiv1.ReasonLimitReached, identityData(id), "cannot place %v: the limit of %d placements is reached; nothing was changed", id, r.limit)
}

// mayGoOn says whether the next leader may have a better answer for an identity. Then the batch is
// made again as a whole, like a call for one identity: each item has a request of its own, so
// nothing is done twice.
func retryableAtNextLeader(err error) bool {
	r, data, _ := apiv1.ReasonOf(err)
	return r == apiv1.ReasonNoLeader || r == apiv1.ReasonOutcomeUnknown && data["forgotten"] == ""
}

// itemRequest derives the request of one item from that of the batch.
func itemRequest(r snapshot.RequestID, item int) snapshot.RequestID {
	if r == (snapshot.RequestID{}) {
		return r
	}
	// The first random bits of a ULID are the item's. Not the last ones: those count up from one
	// request to the next of a millisecond.
	r[6], r[7] = r[6]^byte((item+1)>>8), r[7]^byte(item+1)
	return r
}

// placing is one identity on its way to a settled owner.
type placeOp struct {
	leaderHandle
	server  *Server
	id      placement.Identity
	command fsm.Command
	created bool
	changed bool            // the request, or what was done for it, was carried out
	epoch   placement.Epoch // of the placement that the request made or found
	again   bool            // the result says to propose once more when something changed
	old     bool            // the result is that of a former attempt, and what it made or found has not been seen since: it may have lived and ended
	kept    bool            // the result is remembered under the command's request: what is proposed next needs another
}

// propose proposes the Place and takes its result.
func (p *placeOp) propose(ctx context.Context) error {
	encoded, err := fsm.Encode(p.command)
	if err != nil {
		return invalid("%v", err)
	}
	r, err := p.group.Propose(ctx, encoded)
	return p.handleResult(r, err)
}

// take looks at the result of the Place. An Unsettled one is no error: settle goes on with it.
func (p *placeOp) handleResult(r fsm.Result, err error) error {
	p.again, p.old = false, r.Remembered && r.Verdict != placement.Unsettled
	p.kept = r.Remembered || p.command.Again || r.Verdict == placement.Done
	if err != nil {
		return p.failed(err)
	}
	p.changed = p.changed || r.Verdict == placement.Done
	if !r.Remembered && p.command.Since != 0 {
		p.command.Since = r.Index + 1 // up to there nobody was answered: what is proposed next may come much later
	}
	switch r.Verdict {
	case placement.Done, placement.Already:
		p.created = r.Verdict == placement.Done || p.created && r.Entry.Epoch == p.epoch
		p.epoch = r.Entry.Epoch
		return nil
	case placement.Unsettled:
		p.again = true
		return nil
	case placement.NoEligibleMember:
		return noEligible(p.group.View(), p.id, p.driver.Failures(p.id))
	case placement.Blocked:
		return identityBlocked(p.group.View(), p.id)
	}
	return verdictError(p.id, &r)
}

// settle waits until the identity is settled and returns a view in which it is.
func (p *placeOp) settle(ctx context.Context) (*snapshot.View, error) {
	for {
		w := p.driver.Watch(p.id)
		v := p.group.View()
		e, owner := v.Lookup(p.id)
		own := p.follow(e, func(from, to placement.Epoch) bool { return p.group.Events().Became(p.id, from, to, v.Index) })
		switch e.Phase {
		case placement.Settled:
			p.driver.Unwatch(w)
			if !p.unsure() && (own || !p.overtaken(v, p.group.Events().Lived)) {
				return v, nil
			}
			p.renew()
			if err := p.propose(ctx); err != nil {
				return v, err
			}
			continue
		case placement.Absent:
			p.driver.Unwatch(w)
			if err := p.restart(ctx, v); err != nil {
				return v, err
			}
			continue
		}
		if own && e.Phase == placement.Pending {
			p.old = false
		}
		err := p.await(ctx, w)
		p.driver.Unwatch(w)
		if errors.Is(err, context.DeadlineExceeded) {
			return v, p.late(v, e, owner)
		}
		if err != nil {
			return v, p.failed(err)
		}
	}
}

// failed is the error of a proposal, or of a wait. Nothing was changed only as long as nothing was
// before, by this call or by an earlier attempt of its request.
func (p *placeOp) failed(err error) error {
	if p.changed || p.command.Again {
		return partialFailureError(outcomeError(err))
	}
	return outcomeError(err)
}

func (p *placeOp) await(ctx context.Context, w *leader.Watch) error {
	select {
	case <-w.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-p.driver.Tenure().Context().Done():
		return group.ErrNotLeader
	}
}

// restart goes on when the identity is absent: the removal that was in the way is complete, or what
// was chosen came to nothing.
func (p *placeOp) restart(ctx context.Context, v *snapshot.View) error {
	if p.settledThenEnded(v, p.group.Events().Lived) {
		return fail(apiv1.ReasonEpochMismatch, identityData(p.id), "the request placed %v under epoch %d, and that placement has ended since", p.id, p.epoch)
	}
	if !p.again {
		if failures := p.driver.Failures(p.id); len(failures) > 0 {
			return noEligible(v, p.id, failures)
		}
	}
	p.renew()
	return p.propose(ctx)
}

// unsure says that a former attempt of the call may have gone on behind the answer that is
// remembered, as this one would, and have made what is there.
func (p *placeOp) unsure() bool { return p.again && p.kept }

// overtaken says, when somebody else's placement is there, that what the request had placed came to
// nothing. A former attempt may be about to place the identity again then: this one goes on as that
// would, so that it finds an answer.
func (p *placeOp) overtaken(v *snapshot.View, lived func(placement.Identity, placement.Epoch, uint64) bool) bool {
	return p.command.Again && p.created && !lived(p.id, p.epoch, v.Index)
}

// renew makes the command one that places the identity again, after its owner died before it
// confirmed, or somebody removed it. It has a request all the same: without one, an attempt that
// comes late would place the identity once more, after somebody has removed it. When the answer to
// a request is remembered nothing can be made under it any more, and the next one takes its place:
// all attempts of the call come to the same, one after the other, and each finds what another has
// done there.
func (p *placeOp) renew() {
	if p.kept {
		p.command.Request = p.command.Request.Next()
	}
}

// over says that what the request placed was settled, and has ended since: it is not to come back.
// Others may have seen it, and ended it, before this goroutine looked. lived says whether a
// placement was settled, at most at a log index.
func (p *placeOp) settledThenEnded(v *snapshot.View, lived func(placement.Identity, placement.Epoch, uint64) bool) bool {
	return p.old || p.created && lived(p.id, p.epoch, v.Index)
}

// late is the error when the deadline comes first.
func (p *placeOp) late(v *snapshot.View, e placement.Entry, owner *placement.Member) error {
	if e.Phase == placement.Pending && !p.driver.Attached(e.Owner) {
		return p.server.pendingError(v, p.id, e, owner, "; it is not connected to the leader")
	}
	return p.server.requireSettled(v, p.id, e, owner)
}

// follow says whether an entry is of the placement that the request made or found, or of what
// became of it when candidates failed, as became says: then that is what it goes on with.
func (p *placeOp) follow(e placement.Entry, became func(from, to placement.Epoch) bool) bool {
	if e.Epoch != p.epoch && e.Epoch != 0 && p.epoch != 0 && became(p.epoch, e.Epoch) {
		p.epoch = e.Epoch
	}
	return e.Epoch == p.epoch
}

// made says that a placement that was followed is the one that the request made, and not one that
// somebody else made when it had ended.
func (p *placeOp) made(e placement.Entry) bool { return p.created && e.Epoch == p.epoch }

func (p *placeOp) result(v *snapshot.View, err error) *apiv1.PlaceResult {
	if err != nil {
		return &apiv1.PlaceResult{Error: itemError(err)}
	}
	e, owner := v.Lookup(p.id)
	return &apiv1.PlaceResult{Placement: placementMessage(p.id, e, owner), Created: p.made(e), Index: v.Index}
}

// identityBlocked says why an identity is given no owner.
func identityBlocked(v *snapshot.View, id placement.Identity) error {
	data := identityData(id)
	b, ok := v.Block(snapshot.Subject{Identity: id})
	if !ok { // it was taken off the list meanwhile
		return fail(apiv1.ReasonIdentityBlocked, data, "%v was blocked at the time of the request", id)
	}
	return fail(apiv1.ReasonIdentityBlocked, data, "%v is blocked%s", id, describeBlock(&b, data))
}

// noEligible says of each member why it is not the one.
func noEligible(v *snapshot.View, id placement.Identity, failures []leader.Failure) error {
	data := identityData(id)
	var why []string
	failed := map[placement.MemberID]bool{}
	for _, f := range failures {
		if !failed[f.Member] {
			why = append(why, fmt.Sprintf("%s %v", f.Member, f.Failure))
			data[candidatePrefix+string(f.Member)] = f.Failure.String()
		}
		failed[f.Member] = true
	}
	const named = 8
	hosts, total := 0, 0
	for m := range v.Members() {
		total++
		if failed[m.ID] || len(why) >= named && (hosts > 0 || !m.Hosts(id.Kind)) { // there may be thousands, and the error would be the same
			continue
		}
		because := exclusionReason(v, m, id.Kind)
		if because == "" {
			continue
		}
		if m.Hosts(id.Kind) {
			hosts++
		}
		if len(why) < named {
			why = append(why, fmt.Sprintf("%s %s", m.ID, because))
			data[candidatePrefix+string(m.ID)] = because
		}
	}
	switch {
	case total == 0 && len(failed) == 0:
		why = []string{"the cluster has no members"}
	case hosts == 0 && len(failed) == 0:
		why = []string{fmt.Sprintf("none of the %d members hosts the kind %s", total, id.Kind)}
	}
	return fail(apiv1.ReasonNoEligibleMember, data, "no member is eligible for %v: %s", id, strings.Join(why, "; "))
}
