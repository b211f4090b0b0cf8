package keywork

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// postLab has a sender, which is a member, and a receiver.
type postLab struct {
	sender, receiver *Post
	labels           []string
	listError        error
	listings         int
	received         []jobrow.Delivery

	handle  http.HandlerFunc // the receiver's port
	failure error            // of the receiver's store
}

func runPostLab(t *testing.T, test func(*testing.T, *postLab)) {
	synctest.Test(t, func(t *testing.T) {
		l := &postLab{}
		l.sender, l.receiver = l.newPost(), l.newPost()
		l.labels = []string{l.sender.LabelValue(), ""} // an older member has no label
		l.handle = func(w http.ResponseWriter, req *http.Request) {
			if IsDelivery(req) && l.receiver.Admit(w, req, allowsAnyKind) {
				Serve(w, req, l.receive)
			}
		}
		test(t, l)
	})
}

func (l *postLab) newPost() *Post {
	do := func(_ placement.Identity, req *http.Request) (*http.Response, error) {
		req.Header.Set(headerRoute, "1")
		w := httptest.NewRecorder()
		l.handle(w, req)
		return w.Result(), nil
	}
	return NewPost(do, func(context.Context) ([]string, error) {
		l.listings++
		if l.listError != nil {
			return nil, l.listError
		}
		return l.labels, nil
	})
}

func (l *postLab) receive(_ context.Context, d jobrow.Delivery) (jobrow.Ack, error) {
	l.received = append(l.received, d)
	return jobrow.Ack{Applied: len(d.Messages)}, l.failure
}

func allowsAnyKind(http.ResponseWriter, *http.Request, string) bool { return true }

var oneMessage = jobrow.Delivery{From: "chat/a&b=c", To: "wallet/x/y?z", Messages: []jobrow.Entry{{Token: "1-a"}}}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}

func TestPost_DeliversFullHeader(t *testing.T) {
	runPostLab(t, func(t *testing.T, l *postLab) {
		d := oneMessage
		d.Messages = []jobrow.Entry{{Args: json.RawMessage(`"` + strings.Repeat("<", jobrow.EntriesBytesMax) + `"`)}}
		for range 2 {
			if ack, err := l.sender.Deliver(t.Context(), d); err != nil || ack.Applied != 1 {
				t.Fatalf("got %v and %v, want one applied message", ack, err)
			}
		}
		want(t, "identities", l.received[0].From+" "+l.received[0].To, d.From+" "+d.To)
		want(t, "listings", l.listings, 1)

		d.Messages = []jobrow.Entry{{Name: strings.Repeat("x", DeliveryBytesMax)}}
		_, err := l.sender.Deliver(t.Context(), d)
		wantError(t, err, "status 400")
	})
}

func TestPost_AdmitsOnlyMembers(t *testing.T) {
	runPostLab(t, func(t *testing.T, l *postLab) {
		// Every reader of the cluster can see a label.
		for _, secret := range []string{"", "guess", l.sender.LabelValue()} {
			w, req := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader("{}"))
			req.Header.Set(headerSecret, secret)
			req.Header.Set(headerRoute, "1")
			l.handle(w, req)
			want(t, "status", w.Code, http.StatusNotFound)
		}
		want(t, "deliveries", len(l.received), 0)

		// It is newer than the receiver's list.
		joined := l.newPost()
		l.labels = append(l.labels, joined.LabelValue())
		time.Sleep(time.Millisecond)
		_, err := joined.Deliver(t.Context(), oneMessage)
		want(t, "error of a new member", err, nil)
	})
}

func TestPost_NeedsRouteAndBothKinds(t *testing.T) {
	for name, test := range map[string]struct {
		isRouted      bool
		forbiddenKind string
		isAdmitted    bool
	}{
		"all is right":        {true, "", true},
		"no routing header":   {false, "", false},
		"the sender's kind":   {true, "chat", false},
		"the receiver's kind": {true, "wallet", false},
	} {
		runPostLab(t, func(t *testing.T, l *postLab) {
			var isAdmitted bool
			l.handle = func(w http.ResponseWriter, req *http.Request) {
				if !test.isRouted {
					req.Header.Del(headerRoute)
				}
				allowsKind := func(_ http.ResponseWriter, _ *http.Request, kind string) bool { return kind != test.forbiddenKind }
				isAdmitted = l.receiver.Admit(w, req, allowsKind)
			}
			_, _ = l.sender.Deliver(t.Context(), oneMessage)
			want(t, name+": is admitted", isAdmitted, test.isAdmitted)
		})
	}
}

func TestPost_LimitsListings(t *testing.T) {
	for _, listError := range []error{nil, errOutage} {
		runPostLab(t, func(t *testing.T, l *postLab) {
			_, _ = l.sender.Deliver(t.Context(), oneMessage)
			l.listError = listError
			stranger := l.newPost()
			for begin := time.Now(); time.Since(begin) < time.Second; {
				time.Sleep(10 * time.Millisecond)
				_, err := stranger.Deliver(t.Context(), oneMessage)
				wantError(t, err, "status 404")
			}
			want(t, "listings", l.listings, 5)
			_, err := l.sender.Deliver(t.Context(), oneMessage)
			want(t, "error of a known member", err, nil)
		})
	}
}

// A certificate is checked against the query.
func TestPost_IgnoresIdentitiesInBody(t *testing.T) {
	runPostLab(t, func(t *testing.T, l *postLab) {
		handle := l.handle
		l.handle = func(w http.ResponseWriter, req *http.Request) {
			req.Body = io.NopCloser(strings.NewReader(`{"from":"bank/1","to":"bank/2"}`))
			handle(w, req)
		}
		_, _ = l.sender.Deliver(t.Context(), oneMessage)
		want(t, "identities", l.received[0].From+" "+l.received[0].To, oneMessage.From+" "+oneMessage.To)
	})
}

func TestPost_NeedsAckHeader(t *testing.T) {
	runPostLab(t, func(t *testing.T, l *postLab) {
		l.handle = func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, `{"applied":1}`) }
		_, err := l.sender.Deliver(t.Context(), oneMessage)
		wantError(t, err, "has not taken the message")
	})
}

func TestPost_FailedWriteAppliesNothing(t *testing.T) {
	runPostLab(t, func(t *testing.T, l *postLab) {
		l.failure = &jobrow.HandlerError{Err: errors.New(strings.Repeat("<", ackBytesMax))}
		ack, err := l.sender.Deliver(t.Context(), oneMessage)
		if err != nil || ack.Applied != 0 || ack.Failure == "" || !ack.IsHandlerError {
			t.Errorf("got %.80v and %v, want the handler's failure", ack, err)
		}
	})
}

var errOutage = errors.New("outage")

func want[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
