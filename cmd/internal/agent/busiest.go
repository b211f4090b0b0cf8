package agent

import (
	"encoding/json"
	"net/http"
)

// serveBusiestKeys lists the keys for which this agent has recently received the most requests.
func (f *frontend) serveBusiestKeys(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]any{"keys": f.busy.Top()}) // fails only if the client has left
}
