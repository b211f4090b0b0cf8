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
	yes, no := func() bool { return true }, func() bool { return false }
	for name, tt := range map[string]struct {
		ctx       context.Context
		hasKeys   func() bool
		header    string
		wantClose bool
	}{
		"before the stop":            {t.Context(), no, "Accept", false},
		"a user":                     {stopped, yes, "Accept", true},
		"a peer":                     {stopped, yes, headerRoute, false},
		"a peer, after the last key": {stopped, no, headerRoute, true},
		"a port without peers":       {stopped, nil, headerRoute, true},
		"an upgrade":                 {stopped, no, "Upgrade", false},
	} {
		w, req := httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil)
		req.Header.Set(tt.header, "x")
		CloseAfter(tt.ctx, tt.hasKeys, http.NotFoundHandler()).ServeHTTP(w, req)
		if closes := w.Header().Get("Connection") == "close"; closes != tt.wantClose {
			t.Errorf("%s: closes the connection: got %t, want %t", name, closes, tt.wantClose)
		}
	}
}
