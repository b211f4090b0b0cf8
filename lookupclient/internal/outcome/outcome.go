// Package outcome distinguishes a write that a database has rejected from one that may have been
// applied. It imports no driver, and an error that it does not know has an unknown outcome. That is
// the safe mistake: it only makes a State load its value again.
package outcome

import (
	"context"
	"errors"
	"sync"
)

// ErrNotWritten is exported and documented by package lookupclient.
var ErrNotWritten = errors.New("nothing was written")

// Log collects the outcomes of the writes that are made with one context. The helpers of package
// fence cannot mark their errors instead, because they promise to return them unchanged.
type Log struct {
	mu        sync.Mutex
	unsettled int   // writes that may have been applied
	rejection error // of the last write that was not
}

type logKey struct{}

// WithLog returns a context whose writes are recorded in l.
func WithLog(ctx context.Context, l *Log) context.Context { return context.WithValue(ctx, logKey{}, l) }

// Begin records a write in the log of ctx, if it has one. The write may have been applied, unless
// the caller passes its error through rejected.
func Begin(ctx context.Context) (rejected func(error) error) {
	l, ok := ctx.Value(logKey{}).(*Log)
	if !ok {
		return func(err error) error { return err }
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsettled++
	return func(err error) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.unsettled--
		l.rejection = err
		return err
	}
}

// Explains reports whether all writes were rejected, and err is the error of the last.
func (l *Log) Explains(err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.unsettled == 0 && l.rejection != nil && errors.Is(err, l.rejection)
}
