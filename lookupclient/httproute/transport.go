package httproute

import (
	"net/http"
	"strings"
	"time"
)

// transportFor returns t, or a copy for a request that must stay off a shared HTTP/2 connection:
//   - HTTP/2 has no upgrades, and net/http avoids it only for WebSockets.
//   - If trailers arrive after the response, net/http's server fails the whole connection.
func transportFor(req *http.Request, t *http.Transport) *http.Transport {
	protocol := req.Header.Get("Upgrade")
	upgrades := protocol != "" && !strings.EqualFold(protocol, "websocket")
	if !upgrades && len(req.Trailer) == 0 {
		return t
	}
	t = t.Clone()
	t.IdleConnTimeout = time.Second // no other request will use the connection
	if upgrades {
		t.TLSNextProto = nil
		t.Protocols = new(http.Protocols)
		t.Protocols.SetHTTP1(true)
		if t.TLSClientConfig != nil {
			t.TLSClientConfig.NextProtos = nil
		}
	}
	return t
}
