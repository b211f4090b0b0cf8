package clientcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// explain prints when and why an identity was placed. The exit status is the same as for a lookup.
func (l *lookupCmd) explain(ctx context.Context, id placement.Identity) error {
	ctx, cancel := context.WithTimeout(ctx, l.Timeout)
	defer cancel()
	begin := time.Now()
	req := l.request(id)
	req.Explain = true
	resp, err := l.api.Lookup(ctx, req)
	took := time.Since(begin)
	if err != nil {
		return err
	}
	if err := l.Printer.Print(resp, func(r *output.Rows) { explainTable(r, resp, took) }); err != nil {
		return err
	}
	switch resp.Placement.GetPhase() {
	case apiv1.Placement_SETTLED:
		return nil
	case apiv1.Placement_ABSENT:
		return &cli.ExitError{Status: cli.ExitNotFound}
	}
	return &cli.ExitError{Status: cli.ExitUnsettled}
}

func explainTable(r *output.Rows, resp *apiv1.LookupResponse, took time.Duration) {
	p, x := resp.Placement, resp.Explanation
	if p.Member == "" {
		r.Line("%s/%s is %s", p.Kind, p.Key, phaseText(p.Phase))
	} else {
		r.Line("%s/%s → %s (%s)  %s  epoch %d", p.Kind, p.Key, p.Member, p.Address, phaseText(p.Phase), p.Epoch)
	}
	r.Line("")
	fact := func(name, format string, args ...any) { r.Line("  %-11s %s", name, fmt.Sprintf(format, args...)) }
	fact("served by", "%s, in %v", servedBy(resp.Read), took.Round(10*time.Microsecond))
	fact("consistency", "%s", consistencyText(resp.Read))
	switch {
	case p.Member == "":
	case x.PlacedIndex == 0:
		fact("placed", "before the cluster was restored, or in a previous generation of epochs")
	default:
		fact("placed", "at index %d, %s", x.PlacedIndex, ago(x.PlacedFrom, x.PlacedTo, x.Now))
	}
	switch {
	case x.SettledIndex != 0:
		text := ago(x.Settled, x.Settled, x.Now)
		if x.PlacedFrom != nil && x.PlacedFrom.AsTime().Equal(x.PlacedTo.AsTime()) {
			text = fmt.Sprintf("%v after it was placed", x.Settled.AsTime().Sub(x.PlacedFrom.AsTime()))
		}
		fact("settled", "at index %d, %s", x.SettledIndex, text)
	case p.Phase == apiv1.Placement_SETTLED:
		fact("settled", "time no longer retained by %s", resp.Read.GetServedBy())
	case p.Phase == apiv1.Placement_PENDING:
		fact("settled", "not yet: %s has not confirmed", p.Member)
	case p.Phase == apiv1.Placement_TOMBSTONE:
		fact("removed", "at index %d; complete once the barrier, now at %d, reaches it", x.RemovedIndex, x.Barrier)
		cli.PrintHold(r, x.Hold)
	}
	if p.Member != "" {
		fact("owner", "%s is %s", p.Member, x.OwnerState)
		text := p.Reason
		if p.Attempt > 0 {
			text += fmt.Sprintf(", after %d failed candidates", p.Attempt)
		}
		fact("why", "%s, when it was placed", text)
	}
	if p.Draining {
		fact("stopping", "the owner was asked to stop")
	}
	if x.MovingTo != "" {
		fact("moving", "to %s", x.MovingTo)
	}
	if k := x.Kept; k != nil && k.WaitsFor != "" {
		fact("kept", "since %s; waiting for %s", ago(k.Since, k.Since, x.Now), k.WaitsFor)
	} else if k != nil {
		fact("kept", "since %s", ago(k.Since, k.Since, x.Now))
	}
	if a := x.Alarm; a.GetWaitsFor() != "" {
		fact("alarm", "at %s; waiting for %s", alarmTime(a), a.WaitsFor)
	} else if a != nil {
		fact("alarm", "at %s", alarmTime(a))
	}
	if x.Crashes > 0 {
		fact("crashes", "%d in a row, the last %s", x.Crashes, ago(x.LastCrash, x.LastCrash, x.Now))
	}
	if x.LastCrashMember != "" {
		fact("crashed on", "%s; the next placement tries another member first", x.LastCrashMember)
	}
	if x.Blocked != "" {
		fact("blocked", "cannot be placed: %s", x.Blocked)
	}
	if x.Strategy == (placement.Balanced{}).Name() {
		fact("ranked as", "%s", balancedRule(x.Displaced))
	}
	fact("strategy", "%s; as of now:", x.Strategy)
	r.Line("")
	r.Row("MEMBER", "RANK", "LOAD", "WEIGHT", scoreTitle(x.Strategy), "WHY NOT")
	for _, c := range x.Candidates {
		rank, score := "", ""
		if c.Rank > 0 {
			rank = fmt.Sprint(c.Rank)
		}
		if c.Excluded == "" {
			score = scoreText(x.Strategy, c.Score)
		}
		r.Row(c.Member, rank, c.Load, c.Weight, score, c.Excluded)
	}
	if n := int(x.Members) - len(x.Candidates); n > 0 {
		r.Line("and %s more", humanize.Comma(int64(n)))
	}
}

// balancedRule describes which rule of the balanced strategy the ranks follow.
func balancedRule(displaced bool) string {
	if displaced {
		return "displaced: its owner has left, so it goes to the emptiest member"
	}
	return "new: the emptier of two draws, which can both give the same member, even the fullest; " +
		"once the leader sees its owner leave, the emptiest of all"
}

// scoreTitle returns the column header for the value that a strategy compares.
func scoreTitle(strategy string) string {
	switch strategy {
	case placement.LeastLoaded{}.Name():
		return "LOAD BY WEIGHT"
	case placement.Balanced{}.Name():
		return "KIND BY WEIGHT"
	case placement.ProtoActorGo1{}.Name():
		return "SCORE"
	}
	return "WAIT"
}

// scoreText converts a strategy's fixed-point score to text.
func scoreText(strategy string, score uint64) string {
	switch strategy {
	case placement.LeastLoaded{}.Name(), placement.Balanced{}.Name():
		return fmt.Sprintf("%.4f", float64(score)/(1<<20))
	case placement.ProtoActorGo1{}.Name():
		return fmt.Sprint(score)
	}
	return fmt.Sprintf("%.6f", float64(score)/(1<<52))
}

// ago describes how long before now an event happened, given the earliest and latest possible
// times.
func ago(from, to, now *timestamppb.Timestamp) string {
	switch {
	case now == nil || to == nil:
		return "at an unknown time"
	case from == nil:
		return fmt.Sprintf("%v ago or earlier", roundDuration(now.AsTime().Sub(to.AsTime())))
	}
	least, most := now.AsTime().Sub(to.AsTime()), now.AsTime().Sub(from.AsTime())
	if roundDuration(least) == roundDuration(most) {
		return fmt.Sprintf("%v ago", roundDuration(most))
	}
	return fmt.Sprintf("%v to %v ago", roundDuration(least), roundDuration(most))
}

// roundDuration rounds d to a precision that suits its size.
func roundDuration(d time.Duration) time.Duration {
	switch {
	case d > time.Hour:
		return d.Round(time.Minute)
	case d > time.Second:
		return d.Round(time.Second)
	}
	return d.Round(time.Millisecond)
}
