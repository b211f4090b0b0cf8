package servecmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/berth/berth/lookupclient"
)

// The handler does not clean paths, which could turn one key into another.
func TestHost_DoesNotCleanPaths(t *testing.T) {
	h := &hostCmd{}
	h.member.Store(&lookupclient.Member{})
	server := httptest.NewServer(h.handler())
	defer server.Close()
	for _, id := range []string{"room/a//b", "room/a/b/", "room/..", "room/./x", "room/a%2F%2Fb"} {
		resp, err := http.Get(server.URL + "/activations/" + id)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		if want := strings.ReplaceAll(id, "%2F", "/") + " is not active"; err != nil || !strings.Contains(string(body), " "+want) {
			t.Errorf("%s: got %q, %v; want %q", id, body, err, want)
		}
		_ = resp.Body.Close()
	}
}
