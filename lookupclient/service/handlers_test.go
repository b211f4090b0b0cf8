package service

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
)

func TestUploadsLeaveNoFiles(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	countFiles := func() int {
		files, _ := os.ReadDir(dir)
		return len(files)
	}
	var during int
	h := &splitHandlers{peerRoutes: http.NewServeMux()}
	h.application = http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		if err := req.ParseMultipartForm(0); err != nil {
			t.Error(err)
		}
		during = countFiles()
	})
	const form = "--b\r\nContent-Disposition: form-data; name=f; filename=f\r\n\r\ncontent\r\n--b--\r\n"
	for port, serve := range map[string]http.HandlerFunc{"public": keepServerWriter(h.public(nil)).ServeHTTP, "peer": h.servePeer} {
		req := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(form))
		req.Header.Set("Content-Type", "multipart/form-data; boundary=b")
		req.Header.Set(headerRoute, "cart/1;epoch=1;client=192.0.2.1:1")
		during = 0
		serve(httptest.NewRecorder(), req)
		if after := countFiles(); during != 1 || after != 0 {
			t.Errorf("%s port: got %d files in the handler and %d after it, want 1 and 0", port, during, after)
		}
	}
}
