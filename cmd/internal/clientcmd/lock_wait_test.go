package clientcmd

import (
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestLockWaiter_TLSFailure(t *testing.T) {
	for message, atStart := range map[string]bool{
		"connection refused":                                    true,
		"tls: failed to verify certificate":                     false,
		"the server requires TLS, or this is not its gRPC port": false,
	} {
		err := &lookupclient.Error{Reason: apiv1.ReasonUnreachable, Message: message}
		for hadSession, want := range map[bool]bool{false: atStart, true: true} {
			w := lockWaiter{hadSession: hadSession}
			if got := w.canOutlast(err); got != want {
				t.Errorf("%s, after a session: %t: got %t, want %t", message, hadSession, got, want)
			}
		}
	}
}
