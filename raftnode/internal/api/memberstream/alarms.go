package memberstream

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
	"github.com/berth/berth/raftnode/internal/leader/orders"
	"github.com/berth/berth/snapshot"
)

// alarmHandler handles the alarm reports of one member's stream.
type alarmHandler struct {
	*memberStream
	kinds []string // those that have a callback

	awaitingLevel chan struct{} // semaphore of size requestsInFlight
}

// subscribeAlarms makes the driver send the member its due alarms. first is its Join or Resume.
func subscribeAlarms(m *memberStream, first *apiv1.FromMember) *alarmHandler {
	h := &alarmHandler{memberStream: m, awaitingLevel: make(chan struct{}, requestsInFlight)}
	declared := slices.Concat(first.GetJoin().GetAlarmKinds(), first.GetResume().GetAlarmKinds())
	if member := m.Group.View().Incarnation(m.session.Incarnation); member != nil {
		h.kinds = slices.DeleteFunc(slices.Clone(member.Kinds), func(kind string) bool { return !slices.Contains(declared, kind) })
	}
	m.Driver.Alarms.Attach(m.session, h.kinds)
	return h
}

// alarmOrders returns the orders for those alarms that still exist, with their versions in v.
func alarmOrders(v *snapshot.View, list []orders.Order, held []*apiv1.Held) *apiv1.AlarmOrders {
	msg := &apiv1.AlarmOrders{}
	for i, o := range list {
		if a, ok := v.Alarm(o.Identity); ok {
			msg.Orders = append(msg.Orders, &apiv1.AlarmOrder{Held: held[i], Version: uint64(a.Version)})
		}
	}
	return msg
}

// timeOf returns the time of a placement's alarm. It returns zero unless the placement is settled,
// because only then can no one but its owner postpone the alarm.
func (h *alarmHandler) timeOf(held *apiv1.Held) int64 {
	if !slices.Contains(h.kinds, held.GetKind()) {
		return 0
	}
	v, id := h.Group.View(), placement.Identity{Kind: held.GetKind(), Key: held.GetKey()}
	if e, _ := v.Lookup(id); e.Phase != placement.Settled || uint64(e.Epoch) != held.GetEpoch() {
		return 0
	}
	a, _ := v.Alarm(id)
	return int64(a.Due)
}

// handleReports handles one message of the member.
func (h *alarmHandler) handleReports(list []*apiv1.AlarmReport) {
	if h.Group.View().Cluster.FeatureLevel >= fsm.AlarmLevel {
		h.process(list, nil)
		return
	}
	// An older server would stop at the commands. A new cluster reaches the level in a moment, and
	// keepalives must not wait for that.
	select {
	case h.awaitingLevel <- struct{}{}:
		h.tasks.Go(func() {
			h.process(list, h.RequireLevel(h.ctx, fsm.AlarmLevel, fsm.AlarmFeature))
			<-h.awaitingLevel
		})
	default: // the member reports again
	}
}

// process queues a command for each valid SET and END, and responds to the other reports. If
// unsupported is not nil, it rejects all.
func (h *alarmHandler) process(list []*apiv1.AlarmReport, unsupported error) {
	var queued memberReport
	var proposed, decided []*apiv1.AlarmReport
	var outcomes []*apiv1.AlarmOutcome
	for _, r := range list {
		command, err := h.commandFor(r)
		if err = cmp.Or(err, unsupported); err != nil || command == nil {
			decided = append(decided, r)
			outcomes = append(outcomes, alarmOutcome(r, err))
			continue
		}
		proposed = append(proposed, r)
		queued.held = append(queued.held, r.Held)
		queued.commands = append(queued.commands, command)
	}
	queued.respond = func(results []raftgroup.Outcome) { h.handleResults(proposed, results) }
	if _, startWorker := h.reports.add(queued); startWorker {
		h.tasks.Go(h.workOnReports)
	}
	if len(decided) > 0 {
		_ = h.spawn(func() { h.respond(decided, outcomes) })
	}
}

func (h *alarmHandler) ownerOf(r *apiv1.AlarmReport) fsm.AlarmOwner {
	held := r.GetHeld()
	id := placement.Identity{Kind: held.GetKind(), Key: held.GetKey()}
	return fsm.AlarmOwner{Identity: id, Incarnation: h.session.Incarnation, Epoch: placement.Epoch(held.GetEpoch())}
}

// commandFor returns the command for a report, or nil if it needs none.
func (h *alarmHandler) commandFor(r *apiv1.AlarmReport) (command fsm.Body, err error) {
	owner := h.ownerOf(r)
	if !slices.Contains(h.kinds, owner.Identity.Kind) {
		return nil, apimsg.Invalid("the member has no alarm callback for kind %.80q", owner.Identity.Kind)
	}
	switch r.GetType() {
	case apiv1.AlarmReport_SET:
		command = &fsm.SetAlarm{AlarmOwner: owner, Due: uint64(r.AtMs), Limit: h.limitFor(r)}
	case apiv1.AlarmReport_END:
		command = &fsm.EndAlarm{AlarmOwner: owner, Next: uint64(r.AtMs), Version: placement.Epoch(r.Version)}
	case apiv1.AlarmReport_FAIL:
		return nil, nil
	default:
		return nil, apimsg.Invalid("invalid type %d of an alarm report", r.GetType())
	}
	if r.AtMs != 0 {
		err = placement.ValidateAlarmTime(r.AtMs, time.Now().UnixMilli())
	}
	if err = cmp.Or(err, command.Validate()); err != nil {
		return nil, apimsg.Invalid("%v", err)
	}
	return command, nil
}

// limitFor returns the number of alarms at which a SET may not create another.
//
// A key keeps its alarm until its messages have arrived, and their receiver needs an alarm to reply. If the senders
// could take all alarms, none would ever be freed. So work that is already stored may exceed the limit by a tenth.
func (h *alarmHandler) limitFor(r *apiv1.AlarmReport) uint64 {
	limit := uint64(h.server.Backend.Self().AlarmsMax)
	if r.GetForStoredWork() {
		return limit + (limit+9)/10
	}
	return limit
}

// handleResults responds to reports whose commands were proposed.
func (h *alarmHandler) handleResults(list []*apiv1.AlarmReport, results []raftgroup.Outcome) {
	var answered []*apiv1.AlarmReport
	var outcomes []*apiv1.AlarmOutcome
	for i, r := range list {
		if err := results[i].Err; err != nil {
			h.handleProposalError(err)
			return
		}
		result := &results[i].Result
		if !raftgroup.Complete(h.Group.View(), result.Entry.Removed) {
			continue // the outcome would reveal a removal too early (S7); the member reports again
		}
		o := alarmOutcome(r, h.verdictError(h.ownerOf(r), result))
		o.Version = uint64(result.Token)
		answered = append(answered, r)
		outcomes = append(outcomes, o)
	}
	h.respond(answered, outcomes)
}

func (h *alarmHandler) verdictError(owner fsm.AlarmOwner, r *fsm.Result) error {
	switch r.Verdict {
	case placement.LimitReached:
		return apimsg.Errorf(apiv1.ReasonLimitReached, nil,
			"cannot set an alarm for %v: the limit of %d alarms (--max-alarms) is reached", owner.Identity, h.server.Backend.Self().AlarmsMax)
	case placement.EpochMismatch:
		return apimsg.Errorf(apiv1.ReasonEpochMismatch, nil,
			"%v is not settled on this member with epoch %d", owner.Identity, uint64(owner.Epoch))
	}
	return apimsg.VerdictError(owner.Identity, r)
}

func alarmOutcome(r *apiv1.AlarmReport, err error) *apiv1.AlarmOutcome {
	o := &apiv1.AlarmOutcome{Nonce: r.GetHeld().GetNonce()}
	if err != nil {
		reason, _, _ := apiv1.ReasonOf(err)
		o.Reason, o.Message = string(reason), status.Convert(err).Message()
	}
	return o
}

// respond sends the outcome of each report, and then closes the orders that the reports respond to.
func (h *alarmHandler) respond(list []*apiv1.AlarmReport, outcomes []*apiv1.AlarmOutcome) {
	for i, r := range list {
		if r.GetType() != apiv1.AlarmReport_SET {
			outcomes[i].AlarmMs = h.timeOf(r.GetHeld())
		}
	}
	_ = h.send(&apiv1.ToMember{Message: &apiv1.ToMember_AlarmOutcomes{AlarmOutcomes: &apiv1.AlarmOutcomes{Outcomes: outcomes}}}, false)
	for i, r := range list {
		switch r.GetType() {
		case apiv1.AlarmReport_END:
			h.Driver.Alarms.Finish(h.ownerOf(r), uint64(r.AtMs), outcomes[i].Message)
		case apiv1.AlarmReport_FAIL:
			failure := cmp.Or(placement.FitText(r.Failure, placement.ReasonBytesMax), "the callback failed")
			h.Driver.Alarms.Finish(h.ownerOf(r), 0, failure)
		}
	}
}
