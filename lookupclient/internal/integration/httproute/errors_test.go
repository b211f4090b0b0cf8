package httproute_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/httproute"
)

func TestDefaultError_HasNoInternalText(t *testing.T) {
	t.Parallel()
	const secret = "user=shop database=carts"
	for want, cause := range map[int]error{503: errors.New("no connection"), 404: lookupclient.ErrNoSuchIdentity} {
		s := newService(t, lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error {
			return fmt.Errorf("%s: %w", secret, cause)
		}}, echo)
		var logged bytes.Buffer
		gateway := httptest.NewUnstartedServer(s.router.Forward(firstCart))
		gateway.Config.ErrorLog = log.New(&logged, "", 0)
		gateway.Start()
		got := postTo(t, gateway, "/carts/1", nil)
		gateway.Close()
		if got.status != want || strings.Contains(got.body, secret) {
			t.Errorf("got %d %q, want %d without the error of Activate", got.status, got.body, want)
		}
		if want == 503 && !strings.Contains(logged.String(), secret) {
			t.Errorf("got the log %q, want the error of Activate", &logged)
		}
	}
}

func TestPanic_WriteIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	s := newService(t, lookupclient.Kind{}, func(w http.ResponseWriter, _ *http.Request, _ *lookupclient.Activation) {
		w.WriteHeader(http.StatusNoContent)
		panic("not saved")
	})
	if resp, err := post(t.Context(), s.router, "1", nil); !errors.Is(err, httproute.ErrOutcomeUnknown) {
		t.Errorf("got %d, %v; want ErrOutcomeUnknown", resp.status, err)
	}
}

func TestOwnerTimeout(t *testing.T) {
	t.Parallel()
	loaded := make(chan struct{})
	defer close(loaded)
	s := newService(t, lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error {
		<-loaded
		return nil
	}}, echo)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	_, err := post(ctx, &httproute.Router{Client: s.router.Client, OwnerTimeout: 50 * time.Millisecond}, "1", nil)
	if !errors.Is(err, httproute.ErrNotHandled) || ctx.Err() != nil {
		t.Errorf("got %v, want ErrNotHandled before the request's deadline", err)
	}
}
