package httpproxy

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestCloseAfter(t *testing.T) {
	stopped, stop := context.WithCancel(t.Context())
	stop()
	for name, tt := range map[string]struct {
		ctx       context.Context
		forPeers  bool
		header    string
		wantClose bool
	}{
		"before the stop":      {t.Context(), true, "Accept", false},
		"a user":               {stopped, true, "Accept", true},
		"a peer":               {stopped, true, headerRoute, false},
		"a port without peers": {stopped, false, headerRoute, true},
		"an upgrade":           {stopped, true, "Upgrade", false},
	} {
		w, req := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		req.Header.Set(tt.header, "x")
		CloseAfter(tt.ctx, tt.forPeers, http.NotFoundHandler()).ServeHTTP(w, req)
		if closes := w.Header().Get("Connection") == "close"; closes != tt.wantClose {
			t.Errorf("%s: closes the connection: got %t, want %t", name, closes, tt.wantClose)
		}
	}
}
