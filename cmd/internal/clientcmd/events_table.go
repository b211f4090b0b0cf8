package clientcmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/lookupclient/apiv1"
)

func eventsTable(r *output.Rows, events []*apiv1.Event) {
	// The incarnation tells a member from its successor, whose events can interleave under one name.
	r.Row("INDEX", "TIME", "EVENT", "SUBJECT", "INCARNATION", "DETAILS")
	for _, e := range events {
		subject := e.Member
		if subject == "" {
			subject = subjectText(e)
		}
		details := eventDetails(e)
		if e.Caller != "" {
			details += " (caller " + e.Caller + ")"
		}
		r.Row(e.Index, timeText(e.Time), eventName(e.Type), subject, epochText(e.Incarnation), details)
	}
}

// eventDetails says in words what has happened to a member, a kind or the leadership.
func eventDetails(e *apiv1.Event) string {
	switch {
	case e.Type == apiv1.Event_KIND_CHANGED, e.Cause == fsm.CauseSetHealth.String():
		return e.Reason
	case e.Type == apiv1.Event_LEADER_CHANGED:
		return fmt.Sprintf("leads in term %d", e.Term)
	case e.Type == apiv1.Event_MEMBER_JOINED:
		return joinDetails(e.Joined)
	case e.Type == apiv1.Event_BLOCK_ADDED:
		return blockDetails(e.Block)
	case e.Type == apiv1.Event_BLOCK_REMOVED && e.Cause == fsm.NoCause.String():
		return "the block ran out"
	case e.Type == apiv1.Event_MEMBER_SUPERSEDED && e.Cause == fsm.CauseJoin.String():
		// The cluster cannot tell a new process from one that has lost its lease.
		return "a new incarnation joined under its name"
	}
	phrases := ownPhrases
	if e.RequestId != "" { // a member's own commands and the leader's have none
		phrases = operatorPhrases
	}
	text, known := phrases[e.Type]
	if !known {
		text = e.Cause
	}
	if e.Type == apiv1.Event_MEMBER_LEFT || e.Type == apiv1.Event_MEMBER_EXPIRED {
		text += ", and owned " + english.Plural(int(e.Placements), "placement", "")
	}
	return text
}

// operatorPhrases describes the events that a call of the API has caused, and ownPhrases the others.
var (
	operatorPhrases = map[apiv1.Event_Type]string{
		apiv1.Event_MEMBER_DRAINING:   "drained by an operator",
		apiv1.Event_MEMBER_LIVE:       "undrained by an operator",
		apiv1.Event_MEMBER_CORDONED:   "cordoned by an operator",
		apiv1.Event_MEMBER_UNCORDONED: "uncordoned by an operator",
		apiv1.Event_MEMBER_BLOCKED:    "must release its placements, and end",
		apiv1.Event_MEMBER_EXPIRED:    "was expired by an operator",
		apiv1.Event_MEMBER_LEFT:       "was ended by an operator",
		apiv1.Event_BLOCK_REMOVED:     "unblocked by an operator",
	}
	ownPhrases = map[apiv1.Event_Type]string{
		apiv1.Event_MEMBER_DRAINING:   "drains itself, as in a shutdown",
		apiv1.Event_MEMBER_LIVE:       "has its name back: the incarnation that superseded it has ended",
		apiv1.Event_MEMBER_CORDONED:   "cordons itself, as before a shutdown",
		apiv1.Event_MEMBER_SUPERSEDED: "drains itself, as in a shutdown",
		apiv1.Event_MEMBER_EXPIRED:    "crashed or lost contact",
		apiv1.Event_MEMBER_LEFT:       "left gracefully",
	}
)

// kindsShown is how many of a member's kinds its join lists. It may have a thousand.
const kindsShown = 5

func joinDetails(m *apiv1.Member) string {
	kinds := m.GetKinds()
	text := "hosts " + strings.Join(kinds[:min(len(kinds), kindsShown)], ",")
	if len(kinds) > kindsShown {
		text += fmt.Sprintf(" and %d more", len(kinds)-kindsShown)
	}
	if m.GetAddress() != "" {
		text += " at " + m.Address
	}
	for _, name := range slices.Sorted(maps.Keys(m.GetLabels())) {
		text += ", " + name + "=" + m.Labels[name]
	}
	return text
}

func blockDetails(b *apiv1.BlockEntry) string {
	text := "blocked"
	if b.GetBy() != "" {
		text += " by " + b.By
	}
	if b.GetUntil() != nil {
		text += " until " + timeText(b.Until)
	}
	if b.GetReason() != "" {
		text += ": " + b.Reason
	}
	return text
}
