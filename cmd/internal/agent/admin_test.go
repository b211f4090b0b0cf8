package agent

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestAdmin_BusiestKeysOnlyOnLoopback(t *testing.T) {
	a := &Agent{report: newReporter(slog.New(slog.DiscardHandler)), front: &frontend{}}
	handler := a.adminHandler(t.Context())
	for caller, want := range map[string]int{
		"127.0.0.1:50000": http.StatusOK, "[::1]:50000": http.StatusOK, "[::ffff:127.0.0.1]:50000": http.StatusOK,
		"192.0.2.1:50000": http.StatusForbidden, "[2001:db8::1]:50000": http.StatusForbidden, "": http.StatusForbidden,
	} {
		w, req := httptest.NewRecorder(), httptest.NewRequest("GET", "http://localhost/busiest-keys", nil)
		req.RemoteAddr = caller
		handler.ServeHTTP(w, req)
		if w.Code != want {
			t.Errorf("from %q: got status %d, want %d", caller, w.Code, want)
		}
	}
}
