package clientcmd

import (
	"errors"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// paginate fetches pages until there are no more or, unless showAll is set, until it has limit
// items. next fetches one page of the given size, and returns its length and whether more follow.
func paginate(limit uint32, showAll bool, next func(size uint32) (n int, more bool, err error)) error {
	for have := uint32(0); ; {
		size := uint32(pageMax)
		if !showAll {
			size = min(limit-have, pageMax)
		}
		n, more, err := next(size)
		if err != nil {
			return err
		}
		have += uint32(n)
		reachedLimit := !showAll && have >= limit
		if !more || reachedLimit {
			return nil
		}
	}
}

// noteMore tells the user that a list has stopped at its limit.
func noteMore(a *cli.App, format string, args ...any) {
	if a.Printer.Format != output.JSON { // which has nextPageToken
		a.Logf(format, args...)
	}
}

// hasReason reports whether a call has failed for the given reason.
func hasReason(err error, reason apiv1.Reason) bool {
	e, ok := errors.AsType[*lookupclient.Error](err)
	return ok && e.Reason == reason
}
