package admincmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

// reasonOutput is the JSON output for one reason.
type reasonOutput struct {
	Reason     string `json:"reason"`
	Code       string `json:"code"`
	Retry      bool   `json:"retry"`
	ExitStatus int    `json:"exitStatus"`
	Meaning    string `json:"meaning"`
	Check      string `json:"check"`
	Fix        string `json:"fix"`
}

func newReasonOutput(i apiv1.ReasonInfo) reasonOutput {
	return reasonOutput{string(i.Reason), i.Code.String(), i.Retry, cli.ExitStatus(i.Reason), i.Meaning, i.Check, i.Fix}
}

// Explain returns the command berth explain.
func Explain(a *cli.App) *cobra.Command {
	c := cli.NewCommand("explain [REASON]", "Explain an error reason and what to do about it", cobra.MaximumNArgs(1),
		func(_ context.Context, args []string) error {
			if len(args) == 0 {
				return explainAll(a)
			}
			info, ok := apiv1.Reason(strings.ToUpper(strings.ReplaceAll(strings.TrimSpace(args[0]), "-", "_"))).Info()
			if !ok {
				return cli.Usagef("unknown reason %q; berth explain lists all reasons", args[0])
			}
			e := newReasonOutput(info)
			return a.Printer.Print(e, func(r *output.Rows) {
				r.Line("%s (%s, retry: %s, exit status %d)", e.Reason, e.Code, yesNo(e.Retry), e.ExitStatus)
				r.Line("  %s", e.Meaning)
				r.Line("Check  %s", e.Check)
				r.Line("Fix    %s", e.Fix)
			})
		})
	c.Long = `Explain what an error reason means, what to check and how to fix it. Without an argument, list all
reasons. No cluster is needed.`
	for _, i := range apiv1.Reasons() {
		c.ValidArgs = append(c.ValidArgs, string(i.Reason))
	}
	return c
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func explainAll(a *cli.App) error {
	var all []reasonOutput
	for _, i := range apiv1.Reasons() {
		all = append(all, newReasonOutput(i))
	}
	return output.List(&a.Printer, all, all, func(r *output.Rows) {
		r.Row("REASON", "CODE", "RETRY", "EXIT", "MEANING")
		for _, e := range all {
			first, _, _ := strings.Cut(e.Meaning, ". ")
			r.Row(e.Reason, e.Code, yesNo(e.Retry), e.ExitStatus, strings.TrimSuffix(first, ".")+".")
		}
	})
}

// Version returns the command berth version.
func Version(a *cli.App) *cobra.Command {
	return cli.NewCommand("version", "Print the version", cobra.NoArgs, func(context.Context, []string) error {
		v := cli.BuildVersion()
		return a.Printer.Print(v, func(r *output.Rows) { r.Line("%s", v) })
	})
}
