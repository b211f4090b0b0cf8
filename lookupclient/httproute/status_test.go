package httproute_test

import (
	"errors"
	"net/http"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
	"github.com/berth/berth/lookupclient/internal/route"
)

func TestErrorsMatchClient(t *testing.T) {
	if !errors.Is(httproute.ErrInvalid, lookupclient.ErrInvalid) || !errors.Is(lookupclient.ErrOutcomeUnknown, httproute.ErrOutcomeUnknown) {
		t.Error("errors of the same name do not match")
	}
	// The outcome of placing the identity is not that of the request.
	err := route.NotHandled(&lookupclient.Error{Reason: "OUTCOME_UNKNOWN"})
	if got := httproute.Status(err); got != http.StatusServiceUnavailable || !errors.As(err, new(*lookupclient.Error)) {
		t.Errorf("%v: got status %d, want 503 and the cause", err, got)
	}
}
