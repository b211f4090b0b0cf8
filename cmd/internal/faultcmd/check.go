package faultcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// Check returns the command berth check.
func Check(a *cli.App) *cobra.Command {
	k := &checkCmd{App: a}
	c := cli.NewCommand("check HISTORY|DIR…", "Check the recorded history of a fault test", cobra.MinimumNArgs(1), k.run)
	c.Long = `Check fault test histories with this version's checkers. A history is a JSON lines file or the
directory of a run. For a directory, the responses are also compared with the servers' committed
logs. No cluster is needed.

The exit status is 8 if a guarantee was violated, a checker was inconclusive, or a history is
corrupt.

Checkers: ` + strings.Join(jepsenlite.CheckerNames(), ", ") + "."
	c.Example = `  berth check berth-faults/latest
  berth check berth-faults/*/*-seed* -o jsonl | jq -r 'select(.results.passed | not) | .history'
  berth check history.jsonl --only owner,fence --page history.html`
	c.Flags().StringSliceVar(&k.only, "only", nil, "checkers to run (default: all)")
	cli.SetSyntax(c.Flags(), cli.Words, "only")
	cli.SetEnum(c.Flags(), "only", jepsenlite.CheckerNames()...)
	c.Flags().DurationVar(&k.search, "search", 30*time.Second, "time limit of the linearizability search, per identity or lock")
	c.Flags().StringVar(&k.page, "page", "", "write the HTML report to this file (one history only)")
	c.Flags().BoolVar(&k.write, "write", false, "write the results and the HTML report to the run's directory")
	return c
}

// checkCmd implements berth check.
type checkCmd struct {
	*cli.App
	only   []string
	search time.Duration
	page   string
	write  bool
}

// checkedHistory is the output for one history.
type checkedHistory struct {
	History  string              `json:"history"`
	Scenario string              `json:"scenario,omitempty"`
	Seed     uint64              `json:"seed,omitempty"`
	Results  *jepsenlite.Results `json:"results,omitempty"`
	// Error is set if the history could not be read or its report could not be written.
	Error string `json:"error,omitempty"`
	Page  string `json:"page,omitempty"`

	damaged bool
}

// checkedHistories is the output of berth check.
type checkedHistories struct {
	Histories []*checkedHistory `json:"histories"`
	Passed    bool              `json:"passed"`
}

func (k *checkCmd) validate(paths []string) error {
	for _, name := range k.only {
		if !slices.Contains(jepsenlite.CheckerNames(), name) {
			return cli.Usagef("invalid --only %q: must be one of %s", name, strings.Join(jepsenlite.CheckerNames(), ", "))
		}
	}
	switch {
	case k.search <= 0 || k.search > time.Hour:
		return cli.Usagef("invalid --search %v: must be greater than 0 and at most 1h", k.search)
	case k.page != "" && len(paths) > 1:
		return cli.Usagef("--page %s needs exactly one history, got %d", k.page, len(paths))
	case k.write && len(k.only) > 0:
		return cli.Usagef("--write cannot be combined with --only: it writes the results of all checkers")
	}
	return nil
}

func (k *checkCmd) run(ctx context.Context, paths []string) error {
	if err := k.validate(paths); err != nil {
		return err
	}
	all := checkedHistories{Passed: true}
	var first error // the first read or write error
	for _, path := range paths {
		x, err := k.check(ctx, path)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && x.Error == "" {
			x.Error, first = err.Error(), cmp.Or(first, err)
		}
		all.Histories = append(all.Histories, x)
		all.Passed = all.Passed && x.Error == "" && x.Results.Passed
	}
	err := output.List(&k.Printer, &all, all.Histories, func(r *output.Rows) {
		for i, x := range all.Histories {
			if i > 0 {
				r.Line("")
			}
			checkTable(r, x)
		}
	})
	if err == nil && first != nil {
		return first
	}
	if err == nil && !all.Passed {
		err = &cli.ExitError{Status: cli.ExitCheckFailed}
	}
	return err
}

// check checks one history. The checkers cannot be canceled: if ctx is done, check returns and they
// keep running until the process exits.
func (k *checkCmd) check(ctx context.Context, path string) (*checkedHistory, error) {
	type outcome struct {
		judged *jepsenlite.Judged
		err    error
	}
	done := make(chan outcome, 1)
	go func() {
		j, err := jepsenlite.JudgePath(path, jepsenlite.CheckOptions{Only: k.only, Search: k.search})
		done <- outcome{j, err}
	}()
	x := &checkedHistory{History: path}
	var o outcome
	select {
	case o = <-done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	switch {
	case jepsenlite.IsDamaged(o.err):
		x.Error, x.damaged = o.err.Error(), true
		return x, nil
	case errors.Is(o.err, fs.ErrNotExist):
		return x, &cli.ExitError{Status: cli.ExitNotFound, Err: o.err}
	case errors.Is(o.err, jepsenlite.ErrNoRun):
		return x, cli.Usagef("%v: history.jsonl is missing", o.err)
	case o.err != nil:
		return x, o.err
	}
	x.Scenario, x.Seed, x.Results = o.judged.History.Run.Scenario, o.judged.History.Run.Seed, o.judged.Results
	return x, k.writeOutputs(x, o.judged)
}

// writeOutputs writes the files that --write and --page request.
func (k *checkCmd) writeOutputs(x *checkedHistory, j *jepsenlite.Judged) error {
	if k.write {
		d, err := jepsenlite.OpenRun(x.History)
		if err != nil {
			return cli.Usagef("--write needs the directory of a run: %v", err)
		}
		if err := j.Write(d); err != nil {
			return err
		}
		x.Page = d.Report()
	}
	if k.page == "" {
		return nil
	}
	x.Page = k.page
	return j.WritePage(k.page)
}

// verdict summarizes the results in a few words.
func verdict(r *jepsenlite.Results) string {
	switch {
	case r.Passed && r.ExpectedToFail:
		return "FAILED, as expected"
	case r.TooSlow:
		return "UNKNOWN: the machine was too slow to judge"
	case r.Passed:
		return "PASSED"
	case r.ExpectedToFail && r.Valid == jepsenlite.Valid:
		return "NO VIOLATION, but one was expected"
	case r.Valid == jepsenlite.Unknown:
		return "UNKNOWN"
	}
	return "FAILED"
}

func checkTable(r *output.Rows, x *checkedHistory) {
	r.Line("%s", x.History)
	if x.Results == nil {
		word := "UNREADABLE"
		if x.damaged {
			word = "CORRUPT"
		}
		r.Line("verdict  %s   %s", word, x.Error)
		return
	}
	r.Line("verdict  %s   %s seed %d, %s operations: %s ok, %s rejected, %s unknown", verdict(x.Results), x.Scenario, x.Seed,
		humanize.Comma(int64(x.Results.Ops)), humanize.Comma(int64(x.Results.OK)),
		humanize.Comma(int64(x.Results.Fail)), humanize.Comma(int64(x.Results.Unknown)))
	r.Row("CHECKER", "VALID", "CHECKED", "TOOK", "SUBJECT", "DETAIL")
	for _, c := range x.Results.Checkers {
		r.Row(c.Checker, c.Valid, humanize.Comma(int64(c.Looked)), c.Took.Round(10*time.Microsecond), c.Subject, checkerDetail(c))
	}
	if x.Page != "" {
		r.Line("page     %s", x.Page)
	}
}

// checkerDetail returns a checker's explanation and the operations that show the violation.
func checkerDetail(c jepsenlite.Result) string {
	s := c.Why
	if len(c.Ops) > 0 {
		s += fmt.Sprintf(" (operations %s)", strings.Trim(fmt.Sprint(c.Ops), "[]"))
	}
	if c.Found > 1 {
		s += fmt.Sprintf(" and %s more", humanize.Comma(int64(c.Found-1)))
	}
	return s
}
