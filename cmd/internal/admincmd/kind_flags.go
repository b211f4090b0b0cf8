package admincmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
)

// kindFlags holds the flags of berth kind set that need parsing, or for which zero differs from
// unset.
type kindFlags struct {
	command   *cobra.Command
	settle    string
	require   []string
	capacity  uint32
	within    time.Duration
	rebalance bool
	minimum   uint32
}

func (f *kindFlags) addTo(c *cobra.Command) {
	f.command = c
	c.Flags().StringVar(&f.settle, "settle", "", "when a placement is settled: on-confirm or on-place")
	cli.SetEnum(c.Flags(), "settle", "on-confirm", "on-place")
	c.Flags().StringArrayVar(&f.require, "require", nil,
		"label that a member must have, LABEL=VALUE, at most 4; \"none\" clears the labels")
	cli.SetEnum(c.Flags(), "require", "none")
	c.Flags().Uint32Var(&f.capacity, "member-capacity", 0, "maximum identities of this kind per member (0: no limit)")
	c.Flags().Uint32Var(&f.minimum, "min-members", 0, "eligible members that the kind needs before anything is placed (0: no minimum)")
	c.Flags().DurationVar(&f.within, "confirm-within", 0,
		"time for an owner to confirm, 100ms to 10m (0: use the server's --activation-timeout)")
	c.Flags().BoolVar(&f.rebalance, "rebalance", false,
		"let the leader move identities to even out the members; --rebalance=false switches that off")
}

// applyTo copies the flags that were set into req.
func (f *kindFlags) applyTo(req *apiv1.SetKindRequest) error {
	if err := cli.RejectZero(f.command.Flags(), "attempts"); err != nil {
		return err
	}
	req.Settle = f.settle
	if f.command.Flags().Changed("member-capacity") {
		req.MemberCapacity = &f.capacity
	}
	if f.command.Flags().Changed("min-members") {
		req.MinMembers = &f.minimum
	}
	if f.command.Flags().Changed("confirm-within") {
		req.ConfirmWithin = durationpb.New(f.within)
	}
	if f.command.Flags().Changed("rebalance") {
		req.Rebalance = &f.rebalance
	}
	if len(f.require) == 1 && f.require[0] == "none" {
		req.NoRequire, f.require = true, nil
	}
	for _, text := range f.require {
		label, value, ok := strings.Cut(text, "=")
		if _, twice := req.Require[label]; !ok || label == "" || twice {
			return cli.Usagef("invalid --require %q: must be LABEL=VALUE, with each label once, or only \"none\"", text)
		}
		if req.Require == nil {
			req.Require = map[string]string{}
		}
		req.Require[label] = value
	}
	if proto.Equal(req, &apiv1.SetKindRequest{Name: req.Name}) {
		return cli.Usagef("nothing to set: berth kind set --help lists the settings")
	}
	return nil
}

func requireText(labels map[string]string) string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		words = append(words, name+"="+labels[name])
	}
	if words == nil {
		return "none"
	}
	return strings.Join(words, ",")
}

func capacityText(n uint32) string {
	if n == 0 {
		return "unlimited"
	}
	return humanize.Comma(int64(n))
}

func minMembersText(k *apiv1.Kind) string {
	switch {
	case k.MinMembers == 0:
		return "none"
	case k.AwaitsMembers:
		return fmt.Sprintf("%d, waiting", k.MinMembers)
	}
	return fmt.Sprint(k.MinMembers)
}

func confirmText(d *durationpb.Duration) string {
	if d == nil {
		return "default"
	}
	return fmt.Sprint(d.AsDuration())
}

func rebalanceText(k *apiv1.Kind) string {
	if k.RebalanceBy == "" {
		return onOff(k.Rebalance)
	}
	return onOff(k.Rebalance) + ", by " + k.RebalanceBy
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}
