package agent

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/berth/berth/internal/httpproxy"
)

func TestRewrite_EncodesOnlyDelimiters(t *testing.T) {
	req := httptest.NewRequest(http.MethodGet, `/docs/a\b#c/d%2Fe|`, nil)
	newTestProxy(0, nil).rewrite(req, nil)
	if got, want := httpproxy.RawPath(req.URL), "/docs/a%5Cb%23c/d%2Fe|"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
