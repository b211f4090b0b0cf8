package httproute

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

// limitedRecorder stands for the server's own writer.
type limitedRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (w *limitedRecorder) SetWriteDeadline(t time.Time) error {
	w.deadline = t
	return nil
}

func TestOutermost_WriteDeadlinePassesMiddleware(t *testing.T) {
	server, want := &limitedRecorder{ResponseRecorder: httptest.NewRecorder()}, time.Unix(1, 0)
	Outermost(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		route.SetWriteDeadline(req.Context(), struct{ http.ResponseWriter }{w}, want)
	})).ServeHTTP(server, httptest.NewRequest(http.MethodGet, "/", nil))
	if !server.deadline.Equal(want) {
		t.Errorf("got the deadline %v, want %v", server.deadline, want)
	}
}
