package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/berth/berth/cmd/internal/idlist"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// batchesInFlight is the maximum number of concurrent calls of a [Stream].
const batchesInFlight = 4

// stdinHelp ends the help of the commands that take a list of identities.
const stdinHelp = `

--stdin reads one identity per line, berth's own -o jsonl, or CSV with a header that names the
column "identity" (or "kind" and "key"), in UTF-8, or in UTF-16 with a byte-order mark. A bad line
is reported and skipped. So is a line that looks like a row of a table or of CSV without a header,
unless --literal is set.`

// IdentitySource selects where a command's identities come from: its arguments, or standard input
// with --stdin.
type IdentitySource struct {
	Stdin, literal bool
}

// AddFlags adds --stdin and --literal, and appends their help to c.Long, which must be set already.
func (s *IdentitySource) AddFlags(c *cobra.Command) {
	c.Flags().BoolVar(&s.Stdin, "stdin", false, "read identities from standard input: plain lines, jsonl, or CSV with a header")
	c.Flags().BoolVar(&s.literal, "literal", false, "with --stdin: take each line as one identity, exactly as it is")
	c.Long += stdinHelp
	c.Args = cobra.ArbitraryArgs
	// not in Args, which runs before the environment is read
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		switch {
		case s.Stdin && len(args) > 0:
			return errors.New("--stdin cannot be combined with identity arguments")
		case !s.Stdin && len(args) == 0:
			return errors.New("missing identity: expected kind/key, for example cart/42")
		}
		return nil
	}
}

// AddExplicitFlags is like AddFlags, but ignores BERTH_STDIN. The variable may be set for place and
// lookup, and must not change the commands that remove or block identities.
func (s *IdentitySource) AddExplicitFlags(c *cobra.Command) {
	s.AddFlags(c)
	IgnoreEnvironment(c.Flags(), "stdin")
}

// inputLine is one identity from standard input, an error or a warning.
type inputLine struct {
	id    placement.Identity
	err   error
	fatal bool   // nothing can be read after this error
	note  string // a warning about the line
}

// ParseIdentities parses identities from the command line. It returns a usage error that lists all
// invalid ones.
func ParseIdentities(args []string) ([]placement.Identity, error) {
	var ids []placement.Identity
	var errs []error
	for _, s := range args {
		id, err := placement.ParseIdentity(s)
		ids, errs = append(ids, id), append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, Usagef("%v", err)
	}
	return ids, nil
}

// readLines sends the identities and the errors of a list, and closes the channel at its end.
func readLines(ctx context.Context, r io.Reader, literal bool, lines chan<- inputLine) {
	defer close(lines)
	warn := func(text string) { send(ctx, lines, inputLine{note: text}) }
	for id, err := range idlist.Read(r, idlist.Options{Literal: literal, Warn: warn}) {
		l := inputLine{id: id, err: err}
		_, isBadLine := errors.AsType[*idlist.LineError](err)
		switch {
		case errors.Is(err, idlist.ErrFormat):
			l = inputLine{err: Usagef("standard input: %w", err), fatal: true}
		case err != nil && !isBadLine:
			l = inputLine{err: fmt.Errorf("standard input: %w", err), fatal: true}
		}
		if !send(ctx, lines, l) {
			return
		}
	}
}

func send(ctx context.Context, lines chan<- inputLine, l inputLine) bool {
	select {
	case lines <- l:
		return true
	case <-ctx.Done():
		return false
	}
}

// Batch is the identities of one call and its response. BadLines has the errors of the input lines
// among them, so that they are reported in input order.
type Batch[R any] struct {
	ids      []placement.Identity
	BadLines []error
	notes    []string
	fatal    error
	Results  R
	err      error
	done     chan struct{}
}

// Stream reads identities from standard input and passes them to call in batches, several batches
// concurrently. A batch is whatever has arrived when it can be sent, so a typed line is sent
// immediately and bulk input is sent in full batches. emit receives the batches in input order.
// Stream returns at the first error.
func Stream[R any](
	ctx context.Context,
	a *App,
	from IdentitySource,
	call func(context.Context, []placement.Identity) (R, error),
	emit func(*Batch[R]) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lines := make(chan inputLine, lookupclient.BatchMax)
	go readLines(ctx, a.In, from.literal, lines)
	batches := make(chan *Batch[R], batchesInFlight-1)
	go func() {
		defer close(batches)
		for {
			b := nextBatch[R](ctx, lines)
			if b == nil {
				return
			}
			select {
			case batches <- b:
			case <-ctx.Done():
				return
			}
			go func() {
				defer close(b.done)
				if len(b.ids) > 0 {
					b.Results, b.err = call(ctx, b.ids)
				}
			}()
		}
	}()
	for b := range batches {
		select {
		case <-b.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		for _, note := range b.notes {
			a.Note(note)
		}
		if b.err != nil {
			return b.err
		}
		if err := emit(b); err != nil {
			return err
		}
		if b.fatal != nil {
			return b.fatal
		}
	}
	return ctx.Err()
}

// ForEachBatch calls do with the command's identities, one batch at a time. It reports the bad
// lines of standard input, and counts them in failed. It returns at the first error of do.
func (a *App) ForEachBatch(
	ctx context.Context, from IdentitySource, args []string, failed *Failures, do func([]placement.Identity) error,
) error {
	if !from.Stdin {
		ids, err := ParseIdentities(args)
		if err != nil {
			return err
		}
		return do(ids)
	}
	noCall := func(context.Context, []placement.Identity) (struct{}, error) { return struct{}{}, nil }
	return Stream(ctx, a, from, noCall, func(b *Batch[struct{}]) error {
		failed.AddBadLines(a, b.BadLines)
		if len(b.ids) == 0 {
			return nil
		}
		return do(b.ids)
	})
}

// nextBatch waits for one line and adds all others that are ready. It returns nil at the end of the
// input or if ctx is done.
func nextBatch[R any](ctx context.Context, lines <-chan inputLine) *Batch[R] {
	b := &Batch[R]{done: make(chan struct{})}
	add := func(l inputLine, ok bool) (more bool) {
		switch {
		case !ok:
			return false
		case l.fatal:
			b.fatal = l.err
			return false
		case l.note != "":
			b.notes = append(b.notes, l.note)
		case l.err != nil:
			b.BadLines = append(b.BadLines, l.err)
		default:
			b.ids = append(b.ids, l.id)
		}
		return len(b.ids)+len(b.BadLines) < lookupclient.BatchMax
	}
	select {
	case l, ok := <-lines:
		if !ok {
			return nil
		}
		if !add(l, ok) {
			return b
		}
	case <-ctx.Done():
		return nil
	}
	for {
		select {
		case l, ok := <-lines:
			if !add(l, ok) {
				return b
			}
		default:
			return b
		}
	}
}
