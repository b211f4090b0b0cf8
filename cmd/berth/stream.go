package main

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

const (
	// inFlight is how many batches of a stream are with the cluster at once.
	inFlight = 4
	// lineBytesMax is far longer than any identity.
	lineBytesMax = idlist.LineBytesMax
)

// stdinHelp ends the help of the commands that take a list of identities.
const stdinHelp = `

--stdin reads one identity per line, berth's own -o jsonl, or CSV with a header that names the column "identity" (or "kind" and
"key"), in UTF-8 or UTF-16. A bad line is reported and skipped. So is a line that looks like a row of a table or of CSV without
a header, unless --literal is set.`

// identities is where a command's identities come from: its arguments, or standard input with --stdin.
type identities struct {
	stdin, literal bool
}

// flags adds the flags and their help to c, which must have its long help already.
func (s *identities) flags(c *cobra.Command) {
	c.Flags().BoolVar(&s.stdin, "stdin", false, "read identities from standard input: plain lines, jsonl, or CSV with a header")
	c.Flags().BoolVar(&s.literal, "literal", false, "with --stdin: take each line as one identity, exactly as it is")
	c.Long += stdinHelp
	c.Args = cobra.ArbitraryArgs
	c.PreRunE = func(_ *cobra.Command, args []string) error { // Args comes before the environment is read
		switch {
		case s.stdin && len(args) > 0:
			return errors.New("with --stdin, identities come from standard input alone")
		case !s.stdin && len(args) == 0:
			return errors.New("an identity is missing: kind/key, for example cart/42")
		}
		return nil
	}
}

// explicitFlags is flags for a command that ignores BERTH_STDIN. The variable may be set for place
// and lookup, and must not change the commands that remove or block identities.
func (s *identities) explicitFlags(c *cobra.Command) {
	s.flags(c)
	_ = c.Flags().SetAnnotation("stdin", notFromEnvironment, []string{})
}

// line is one identity of a stream, or why it is none.
type line struct {
	id   placement.Identity
	err  error
	end  bool   // nothing can be read after this error
	note string // a warning about the line
}

// arguments are identities of the command line. All must be right before anything is done.
func arguments(args []string) ([]placement.Identity, error) {
	var ids []placement.Identity
	var errs []error
	for _, s := range args {
		id, err := placement.ParseIdentity(s)
		ids, errs = append(ids, id), append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return nil, usage("%v", err)
	}
	return ids, nil
}

// readLines sends the identities and the errors of a list, and closes the channel at its end.
func readLines(ctx context.Context, r io.Reader, literal bool, lines chan<- line) {
	defer close(lines)
	warn := func(text string) { send(ctx, lines, line{note: text}) }
	for id, err := range idlist.Read(r, idlist.Options{Literal: literal, Warn: warn}) {
		l := line{id: id, err: err}
		var bad *idlist.LineError
		switch {
		case errors.Is(err, idlist.ErrFormat):
			l = line{err: usage("standard input: %w", err), end: true}
		case err != nil && !errors.As(err, &bad):
			l = line{err: fmt.Errorf("standard input: %w", err), end: true}
		}
		if !send(ctx, lines, l) {
			return
		}
	}
}

func send(ctx context.Context, lines chan<- line, l line) bool {
	select {
	case lines <- l:
		return true
	case <-ctx.Done():
		return false
	}
}

// batch is identities that are with the cluster in one call, and what became of them. The bad lines among them are
// reported at their place.
type batch[R any] struct {
	ids     []placement.Identity
	bad     []error
	notes   []string
	fatal   error
	results R
	err     error
	done    chan struct{}
}

// stream reads identities and has call take them, a batch at a time and some at once; a batch is what has come by the
// time that it can be sent, so that one that is typed goes at once and thousands go together. emit gets the batches in
// the order of the input. The first error ends it.
func stream[R any](ctx context.Context, a *app, from identities, call func(context.Context, []placement.Identity) (R, error), emit func(*batch[R]) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lines := make(chan line, lookupclient.BatchMax)
	go readLines(ctx, a.in, from.literal, lines)
	batches := make(chan *batch[R], inFlight-1)
	go func() {
		defer close(batches)
		for {
			b := gather[R](ctx, lines)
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
					b.results, b.err = call(ctx, b.ids)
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
			a.note(note)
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

// inBatches calls do with the command's identities, one batch after the other. It reports the bad
// lines of standard input, and counts them in failed. An error of do ends it.
func (a *app) inBatches(ctx context.Context, from identities, args []string, failed *failures, do func([]placement.Identity) error) error {
	if !from.stdin {
		ids, err := arguments(args)
		if err != nil {
			return err
		}
		return do(ids)
	}
	noCall := func(context.Context, []placement.Identity) (struct{}, error) { return struct{}{}, nil }
	return stream(ctx, a, from, noCall, func(b *batch[struct{}]) error {
		failed.badLines(a, b.bad)
		if len(b.ids) == 0 {
			return nil
		}
		return do(b.ids)
	})
}

// gather waits for a line and takes what else is there; nil at the end.
func gather[R any](ctx context.Context, lines <-chan line) *batch[R] {
	b := &batch[R]{done: make(chan struct{})}
	add := func(l line, ok bool) (more bool) {
		switch {
		case !ok:
			return false
		case l.end:
			b.fatal = l.err
			return false
		case l.note != "":
			b.notes = append(b.notes, l.note)
		case l.err != nil:
			b.bad = append(b.bad, l.err)
		default:
			b.ids = append(b.ids, l.id)
		}
		return len(b.ids)+len(b.bad) < lookupclient.BatchMax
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
