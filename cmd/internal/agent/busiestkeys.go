package agent

import (
	"encoding/json"
	"net/http"
	"net/netip"
)

// serveBusiestKeys lists the keys with the most requests. It responds only to callers on loopback, because
// a key can be a session ID, and the admin port is open to probes and monitoring without a certificate.
func (a *Agent) serveBusiestKeys(w http.ResponseWriter, req *http.Request) {
	caller, err := netip.ParseAddrPort(req.RemoteAddr)
	if err != nil || !caller.Addr().IsLoopback() {
		http.Error(w, "berth: /busiest-keys serves only loopback; use ssh or kubectl port-forward", http.StatusForbidden)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]any{"keys": a.front.busy.Top()}) // fails only if the client has left
}
