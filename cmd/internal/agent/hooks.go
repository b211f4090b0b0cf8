package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/berth/berth/lookupclient"
)

// hookRequest is the body of a hook.
type hookRequest struct {
	Kind  string `json:"kind"`
	Key   string `json:"key"`
	Epoch uint64 `json:"epoch,string"` // JavaScript would round a number
	// Save is set for deactivate. It is false if the key never became this member's.
	Save *bool `json:"save,omitempty"`
}

// hooks implements the callbacks of a [lookupclient.Kind] by requests to the service. Only a timeout
// or the service's death interrupts a hook, so the hooks of one key run one after the other.
type hooks struct {
	service *service
	report  *reporter
}

func (h hooks) call(name string, timeout time.Duration, a *lookupclient.Activation, save *bool) error {
	body, err := json.Marshal(hookRequest{a.Identity.Kind, a.Identity.Key, uint64(a.Epoch), save})
	if err != nil {
		return err
	}
	path := url.URL{Path: strings.TrimSuffix(h.service.config.Hooks, "/") + "/" + name}
	err = h.service.call(h.service.ctx, timeout, http.MethodPost, path.EscapedPath(), body)
	if e, ok := errors.AsType[*statusError](err); ok && name == "start" && e.status == http.StatusNotFound {
		return nil // that hook is optional
	}
	if err != nil && h.service.ctx.Err() == nil {
		h.report.hookError(name, a.Identity, err)
	}
	return err
}

func (h hooks) activate(ctx context.Context, a *lookupclient.Activation) error {
	err := h.call("activate", h.service.config.HookTimeout, a, nil)
	if _, refused := errors.AsType[*statusError](err); err == nil || refused {
		return err
	}
	if !h.drop(a, false) { // the service may have loaded the key
		// The key may have crashed the service. A reported failure would pass it straight to the next
		// member, so wait until this one is closed, and let the leader see a death.
		<-ctx.Done()
	}
	return err
}

func (h hooks) run(a *lookupclient.Activation) {
	if a.Check() != nil {
		return
	}
	if err := h.call("start", h.service.config.HookTimeout, a, nil); err != nil {
		a.Fail(err)
		return
	}
	<-a.Context().Done()
}

func (h hooks) deactivate(a *lookupclient.Activation, d lookupclient.Deactivation) {
	if errors.Is(d.Cause, lookupclient.ErrLeaseLost) {
		h.service.killForLostLease()
	}
	h.drop(a, d.MaySave)
}

// drop returns when the service has no copy of a key. If the hook does not confirm that, drop kills
// the service, and returns false.
func (h hooks) drop(a *lookupclient.Activation, save bool) bool {
	err := h.call("deactivate", h.service.config.StopTimeout, a, &save)
	if err != nil {
		h.service.fail(reasonHook, fmt.Errorf("cannot deactivate %v: %w", a.Identity, err))
		_ = h.service.process.wait() // if it survives, the member is closed by now, and releases nothing
	}
	return err == nil
}
