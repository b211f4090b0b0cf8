package link

import (
	"context"
	"errors"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/placement"
)

// Rows reads the table of a kind through the State that has its deadline or jobs. It has all methods of [keywork.Table]
// except Scan. They return [keywork.ErrNoState] if the service has no such State. Without one, any State of the kind
// stores the mark.
type Rows struct {
	Server *Server
	Kind   string
}

func (t Rows) wanted() Wanted { return Wanted{Kind: t.Kind, TakesAlarms: true} }

// IsOpen reports whether the service has opened such a State.
func (t Rows) IsOpen() bool { return t.Server.count(t.wanted()) > 0 }

// HasDeadline reports whether the service has opened a State with a deadline.
func (t Rows) HasDeadline() bool { return t.Server.count(Wanted{Kind: t.Kind, HasDeadline: true}) > 0 }

// ReadMark implements [sweep.Marks].
func (t Rows) ReadMark(ctx context.Context, name string) (sweep.Row, error) {
	reply, _, err := t.call(ctx, Frame{Op: OpReadMark, Identity: name})
	return reply.Mark, err
}

// WriteMark implements [sweep.Marks].
func (t Rows) WriteMark(ctx context.Context, name string, row sweep.Row) (isWritten bool, _ error) {
	reply, _, err := t.call(ctx, Frame{Op: OpWriteMark, Identity: name, Mark: row})
	return reply.IsWritten, err
}

// ScanPage returns the page that follows a key, or the first page. It also describes the State that has read the page.
func (t Rows) ScanPage(ctx context.Context, after string) (sweep.Page, Hello, error) {
	reply, state, err := t.call(ctx, Frame{Op: OpScan, Key: after})
	page := sweep.Page{Rows: reply.Scanned, Next: reply.Key}
	for i, key := range reply.Keys {
		need := sweep.Need{Key: key, At: sweep.SomeTime, IsUncertain: true} // berth-state 0.15.0 sends no times
		if i < len(reply.Times) {
			need.At, need.IsUncertain = reply.Times[i], reply.Times[i] == 0
		}
		page.Needs = append(page.Needs, need)
	}
	return page, state, err
}

// Headers implements [keywork.Table].
func (t Rows) Headers(ctx context.Context, after string) (jobrow.HeaderPage, error) {
	reply, _, err := t.call(ctx, Frame{Op: OpHeaders, Key: after})
	return reply.Page, err
}

// Header implements [keywork.Table].
func (t Rows) Header(ctx context.Context, key string) (string, error) {
	id := placement.Identity{Kind: t.Kind, Key: key}
	reply, _, err := t.call(ctx, Frame{Op: OpHeaders, Identity: id.String()})
	if err != nil || len(reply.Page.Headers) == 0 {
		return "", err
	}
	return reply.Page.Headers[0].Text, nil
}

func (t Rows) call(ctx context.Context, call Frame) (reply Frame, state Hello, _ error) {
	wanted := t.wanted()
	if call.Op == OpReadMark || call.Op == OpWriteMark {
		wanted.TakesAlarms = t.IsOpen()
	}
	l, finish, err := t.Server.Use(ctx, wanted, call.Op)
	if errors.Is(err, ErrNoState) {
		err = keywork.ErrNoState
	}
	if err != nil {
		return reply, state, err
	}
	defer finish()
	state = l.Hello
	if state.TableID, err = t.Server.TableOf(ctx, l); err != nil {
		return reply, state, err
	}
	reply, err = l.Call(ctx, call)
	return reply, state, err
}
