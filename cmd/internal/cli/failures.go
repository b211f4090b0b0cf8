package cli

import (
	"fmt"

	"github.com/berth/berth/lookupclient/apiv1"
)

// Failures counts the failed items of a bulk command. A bad line determines the exit status, or else
// the first failure: the order of the two depends on how the input was split into batches.
type Failures struct {
	n      int
	reason apiv1.Reason
}

// Add counts an item that failed for the given reason.
func (f *Failures) Add(r apiv1.Reason) {
	f.n++
	if f.n == 1 {
		f.reason = r
	}
}

// AddBadLines reports and counts input lines that have no valid identity.
func (f *Failures) AddBadLines(a *App, errs []error) {
	for _, err := range errs {
		f.n++
		f.reason = apiv1.ReasonInvalidArgument
		a.Logf("error: %v", err)
	}
}

// Print reports the errors of items on standard error. It does not count them.
func (f *Failures) Print(a *App, errs []*apiv1.Error) {
	for _, e := range errs {
		a.Logf("error: %s  %s", e.Reason, e.Message)
	}
}

// Err returns the command's final error, or nil if no item failed. It does not repeat the
// individual errors, which have been printed already.
func (f *Failures) Err() error {
	if f.n == 0 {
		return nil
	}
	return &ExitError{
		Status: ExitStatus(f.reason),
		Err:    fmt.Errorf("%d of the identities failed", f.n),
		Hint:   "berth explain " + string(f.reason),
	}
}
