package admincmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// rebalancerCmd implements the subcommands of berth rebalancer.
type rebalancerCmd struct{ *cli.App }

// Rebalancer returns the command berth rebalancer.
func Rebalancer(a *cli.App) *cobra.Command {
	cmd := rebalancerCmd{a}
	status := cli.NewCommand("status", "Show the settings, and each member's share of the rebalanced kinds", cobra.NoArgs,
		func(ctx context.Context, _ []string) error {
			return a.WithClient(func(c *lookupclient.Client) error { return cmd.status(ctx, c) })
		})
	setPaused := func(paused bool) func(context.Context, []string) error {
		return func(ctx context.Context, _ []string) error {
			return cmd.set(ctx, &apiv1.SetRebalancerRequest{Paused: &paused})
		}
	}
	pause := cli.NewCommand("pause", "Start no more moves; those in progress complete", cobra.NoArgs, setPaused(true))
	resume := cli.NewCommand("resume", "End a pause", cobra.NoArgs, setPaused(false))
	set := cmd.newSet()
	a.AddClientFlags(status, pause, resume, set)
	c := cli.NewGroup("rebalancer", "Control the leader's automatic rebalancer", status, pause, resume, set)
	c.Long = `The leader moves identities until each member is close to its share, by weight and reported load.
It does so only for kinds that have been switched on:

  berth kind set cart --rebalance
  berth kind set cart --rebalance --rebalance-by requests

To even out the members once instead, use berth rebalance.`
	return c
}

func (cmd rebalancerCmd) newSet() *cobra.Command {
	var c *cobra.Command
	var rate, atOnce, within uint32
	var holdBack time.Duration
	c = cli.NewCommand("set", "Change the budget of moves, the tolerance or the hold-back time", cobra.NoArgs,
		func(ctx context.Context, _ []string) error {
			if err := cli.RejectZero(c.Flags(), "rate", "at-once", "within"); err != nil {
				return err
			}
			given := func(flag string, value *uint32) *uint32 {
				if !c.Flags().Changed(flag) {
					return nil
				}
				return value
			}
			req := &apiv1.SetRebalancerRequest{
				Rate:   given("rate", &rate),
				AtOnce: given("at-once", &atOnce),
				Within: given("within", &within),
			}
			if c.Flags().Changed("hold-back") {
				req.HoldBack = durationpb.New(holdBack)
			}
			if req.Rate == nil && req.AtOnce == nil && req.Within == nil && req.HoldBack == nil {
				return cli.Usagef("nothing to set: berth rebalancer set --help lists the settings")
			}
			return cmd.set(ctx, req)
		})
	c.Long = `Change the rebalancer's settings, which apply to all kinds together. Settings that are not given
keep their values.`
	c.Example = `  berth rebalancer set --rate 20 --at-once 8
  berth rebalancer set --within 20 --hold-back 2m`
	f := c.Flags()
	limits := func(max, initial int) string { return fmt.Sprintf(", 1 to %d (initially %d)", max, initial) }
	f.Uint32Var(&rate, "rate", 0, "maximum moves started per second"+limits(placement.RebalanceRateMax, placement.RebalanceRateDefault))
	f.Uint32Var(&atOnce, "at-once", 0, "maximum moves in progress"+limits(placement.RebalanceAtOnceMax, placement.RebalanceAtOnceDefault))
	cli.AddAlias(f, "at-once", "parallel")
	f.Uint32Var(&within, "within", 0,
		"tolerated deviation from a member's share, in percent"+limits(placement.RebalanceWithinMax, placement.RebalanceWithinDefault))
	f.DurationVar(&holdBack, "hold-back", 0,
		"time that members must be unchanged and uneven before moves start, 100ms to 24h "+
			"(0: three times the server's --member-ttl)")
	return c
}

func (cmd rebalancerCmd) set(ctx context.Context, req *apiv1.SetRebalancerRequest) error {
	return cmd.WithClient(func(c *lookupclient.Client) error {
		ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
		defer cancel()
		resp, err := apiv1.NewRebalancerClient(c.Conn()).SetRebalancer(ctx, req)
		if err != nil {
			return err
		}
		return cmd.Printer.Print(resp, func(r *output.Rows) { rebalancerSettingsLine(r, resp.Settings) })
	})
}

// status fetches all pages of the status and prints them.
func (cmd rebalancerCmd) status(ctx context.Context, c *lookupclient.Client) error {
	var kinds []*apiv1.KindBalance
	var req apiv1.GetRebalancerRequest
	for {
		call, cancel := context.WithTimeout(ctx, cmd.Timeout)
		resp, err := apiv1.NewRebalancerClient(c.Conn()).GetRebalancer(call, &req)
		cancel()
		if err != nil {
			return err
		}
		kinds = append(kinds, resp.Kinds...)
		req.PageToken = resp.NextPageToken
		if req.PageToken == "" {
			resp.Kinds = kinds
			return cmd.Printer.Print(resp, func(r *output.Rows) { rebalancerTable(r, resp) })
		}
	}
}

func rebalancerSettingsLine(r *output.Rows, s *apiv1.RebalancerSettings) {
	state := "not paused"
	if s.GetPaused() {
		state = "paused"
	}
	r.Line("%s; rate %d/s, %d at once, within %d%%, hold-back %v",
		state, s.GetRate(), s.GetAtOnce(), s.GetWithin(), s.GetHoldBack().AsDuration())
}

func rebalancerTable(r *output.Rows, s *apiv1.GetRebalancerResponse) {
	rebalancerSettingsLine(r, s.Settings)
	r.Line("moves: %d in progress; under this leader %d started, %d arrived, %d failed", s.Moving, s.Started, s.Arrived, s.Failed)
	r.Line("")
	if len(s.Kinds) == 0 {
		r.Line("no kind is rebalanced: switch one on with berth kind set KIND --rebalance")
		return
	}
	var notes []string
	r.Row("KIND", "STATE", "MEMBER", "WEIGHT", "LOAD", "OWNS", "SHARE")
	for _, k := range s.Kinds {
		state := balanceState(k)
		if len(k.Members) == 0 {
			r.Row(k.Name, state, "", "", "", "", "")
		}
		if k.WaitsFor != "" {
			notes = append(notes, fmt.Sprintf("%s waits for %s", k.Name, k.WaitsFor))
		}
		if more := int(k.MemberCount) - len(k.Members); more > 0 {
			notes = append(notes, fmt.Sprintf("%s has %d more members, which are closer to their shares", k.Name, more))
		}
		notes = append(notes, requestNotes(k)...)
		for _, m := range k.Members {
			load, share := loadAndShare(k, m)
			r.Row(k.Name, state, m.Name, m.Weight, load, humanize.Comma(int64(m.Owned)), share)
			if m.LoadIgnored {
				notes = append(notes, fmt.Sprintf("warning: %s of %s reports load figures that are out of range; "+
					"they are ignored", m.Name, k.Name))
			}
		}
	}
	if notes != nil {
		r.Line("")
	}
	for _, note := range notes {
		r.Line("%s", note)
	}
}

// balanceState returns a kind's cell STATE. The API also calls a kind even if the leader cannot
// judge it, or could not act on an imbalance.
func balanceState(k *apiv1.KindBalance) string {
	switch {
	case k.State != apiv1.KindBalance_EVEN:
	case k.RatesTooLow || k.RatesIrregular:
		return "unknown"
	case k.BudgetUsedUp || len(k.NotRising) > 0:
		return "holding"
	}
	return strings.ToLower(k.State.String())
}

// loadAndShare returns a member's cells LOAD and SHARE. Both are rates if the kind is rebalanced by requests.
func loadAndShare(k *apiv1.KindBalance, m *apiv1.KindBalance_Member) (load, share string) {
	switch {
	case m.RequestRate != nil:
		return requestRateText(m.GetRequestRate()), requestRateText(m.GetRequestShare())
	case k.RebalanceBy != "":
		return "", ""
	case m.Load != nil:
		load = fmt.Sprintf("%.4g", *m.Load)
	}
	return load, humanize.Comma(int64(m.Share))
}

func requestRateText(rate float64) string { return humanize.FormatFloat("#,###.#", rate) + "/s" }

// requestNotes describes what keeps the requests of a kind from becoming even.
func requestNotes(k *apiv1.KindBalance) (notes []string) {
	for _, busy := range k.BusyKeys {
		key := k.Name + "/" + busy.Key
		if busy.Key == "" {
			key = "a secret key of " + k.Name
		}
		notes = append(notes, fmt.Sprintf("%s alone fills %s with %s, so it stays there",
			key, busy.Member, requestRateText(busy.RequestRate)))
	}
	for _, name := range k.NotRising {
		notes = append(notes, fmt.Sprintf("warning: the rate of %s did not rise with the keys of %s that it got; "+
			"is it slow or unreachable?", name, k.Name))
	}
	if k.BudgetUsedUp {
		notes = append(notes, fmt.Sprintf("%s has used up its budget of restarts, because its moves did not help for long", k.Name))
	}
	if len(k.NotReporting) > 0 {
		notes = append(notes, fmt.Sprintf("%s moves nothing to or from members that report no requests: %s",
			k.Name, strings.Join(k.NotReporting, ", ")))
	}
	return notes
}
