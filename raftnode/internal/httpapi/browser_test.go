package httpapi

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/berth/berth/internal/rpcinfo"
)

func TestBrowserCheck_Hosts(t *testing.T) {
	entries := []string{" Berth.Example ", "https://proxy.example:8443/", "s1:7422", "dotted.example.", "::1"}
	for _, entry := range append(entries, "*") {
		if err := ValidateHost(entry); err != nil {
			t.Errorf("%q: %v", entry, err)
		}
	}
	for _, entry := range []string{"", "a b", "a;b", "*.example", ".example", "a/b", "zürich"} {
		if ValidateHost(entry) == nil {
			t.Errorf("%q is valid", entry)
		}
	}
	listed, all := NewBrowserCheck(entries), NewBrowserCheck(append(entries, "*"))
	for host, want := range map[string]bool{
		"": true, "LocalHost:7422": true, "localhost.": true, "127.0.0.1": true, "[::1]:7422": true, "[::1]": true,
		"berth.example:80": true, "BERTH.example.": true, "proxy.example": true, "s1": true, "dotted.example": true,
		"page.example": false, "a.berth.example": false, "localhost.page.example": false, "127.0.0.1.page.example:7422": false, ".": false,
	} {
		r := &http.Request{Method: http.MethodGet, Host: host}
		if err := listed.check(r); (err == nil) != want {
			t.Errorf("%q: %v", host, err)
		}
		if err := all.check(r); err != nil {
			t.Errorf("%q with *: %v", host, err)
		}
	}
}

// The origin check allows every GET, so no GET may write.
func TestBindings_GetIsRead(t *testing.T) {
	writes := 0
	for _, b := range httpBindings() {
		if rpcinfo.Of(fmt.Sprintf("/%s/%s", b.method.Parent().FullName(), b.method.Name())).Write {
			if writes++; b.verb == http.MethodGet {
				t.Errorf("GET %s is a write", b.path)
			}
		}
	}
	if writes == 0 {
		t.Error("found no write")
	}
}
