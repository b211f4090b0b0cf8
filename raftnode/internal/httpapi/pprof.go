package httpapi

import (
	"net/http"

	"github.com/berth/berth/raftnode/internal/api/access"
)

// servePprof serves the Go profiler to admins.
func (h *handler) servePprof(w http.ResponseWriter, r *http.Request) {
	if h.config.Pprof == nil {
		http.Error(w, "not found; profiling needs berth serve --pprof", http.StatusNotFound)
		return
	}
	err := h.config.Guard.Do(r.Context(), access.PprofMethod, nil, func() error {
		h.config.Pprof.ServeHTTP(w, r)
		return nil
	})
	if err != nil {
		h.json.fail(w, r, err)
	}
}
