package agent

import (
	"net/http"

	"github.com/berth/berth/internal/httpproxy"
	"github.com/berth/berth/placement"
)

// serveSocket serves the handshake of a WebSocket with a key. The socket outlives the request, whose
// goroutine and buffers would be most of its memory.
func (f *frontend) serveSocket(w http.ResponseWriter, req *http.Request, id placement.Identity) {
	tunnel := &httpproxy.Tunnel{}
	accessOf(req).tunnel = tunnel
	f.keys.Enter(id)
	defer tunnel.AfterClose(func() { f.keys.Leave(id) })
	f.backend.Load().keyed.ServeHTTP(w, req.WithContext(httpproxy.WithTunnel(req.Context(), tunnel)))
}
