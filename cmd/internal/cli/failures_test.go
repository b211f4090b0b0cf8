package cli

import (
	"errors"
	"io"
	"testing"

	"github.com/berth/berth/lookupclient/apiv1"
)

// Whether a bad line shares a batch with an earlier identity depends on timing. The status must not.
func TestFailures_BadLineSetsStatus(t *testing.T) {
	var f Failures
	f.Add(apiv1.ReasonNotPlaced)
	f.AddBadLines(&App{Err: io.Discard}, []error{errors.New("line 2")})
	f.Add(apiv1.ReasonUnsettled)
	if exit, ok := errors.AsType[*ExitError](f.Err()); !ok || exit.Status != ExitUsage {
		t.Errorf("got %#v, want the status %d", f.Err(), ExitUsage)
	}
}
