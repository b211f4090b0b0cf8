package link

import (
	"context"
	"errors"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/sweep"
)

// SweptTable makes the calls of a sweep to the State of a kind that has a deadline or jobs. It implements [sweep.Marks].
// Its methods return [sweep.ErrUnsupported] if the service has no such State.
type SweptTable struct {
	Server *Server
	Kind   string
}

func (t SweptTable) wanted() Wanted { return Wanted{Kind: t.Kind, TakesAlarms: true} }

// Exists reports whether the service has opened such a State.
func (t SweptTable) Exists() bool { return t.Server.count(t.wanted()) > 0 }

// ReadMark implements [sweep.Marks].
func (t SweptTable) ReadMark(ctx context.Context, name string) (sweep.Row, error) {
	reply, _, err := t.call(ctx, Frame{Op: OpReadMark, Identity: name})
	return reply.Mark, err
}

// WriteMark implements [sweep.Marks].
func (t SweptTable) WriteMark(ctx context.Context, name string, row sweep.Row) (isWritten bool, _ error) {
	reply, _, err := t.call(ctx, Frame{Op: OpWriteMark, Identity: name, Mark: row})
	return reply.IsWritten, err
}

// Scan returns the page that follows a key, or the first page. It also describes the State that has read the page.
func (t SweptTable) Scan(ctx context.Context, after string) (sweep.Page, Hello, error) {
	reply, state, err := t.call(ctx, Frame{Op: OpScan, Key: after})
	return sweep.Page{Keys: reply.Keys, Rows: reply.Scanned, Next: reply.Key}, state, err
}

// Headers returns the headers of the row that call.Identity names, or else of the page that follows call.Key.
func (t SweptTable) Headers(ctx context.Context, call Frame) (jobrow.HeaderPage, error) {
	call.Op = OpHeaders
	reply, _, err := t.call(ctx, call)
	return reply.Page, err
}

func (t SweptTable) call(ctx context.Context, call Frame) (reply Frame, state Hello, _ error) {
	l, finish, err := t.Server.Use(ctx, t.wanted(), call.Op)
	if errors.Is(err, ErrNoState) {
		err = sweep.ErrUnsupported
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
