package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cenkalti/backoff/v5"
	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
)

const (
	// The delay before another attempt of the deactivate hook doubles up to retryDelayMax.
	retryDelayMin, retryDelayMax = 100 * time.Millisecond, time.Second
	// However busy the service is, a hook ends after slowHookFactor times its timeout or the leave
	// timeout, whichever is longer, and at the latest after slowHookMax. A blocking upload delays both.
	slowHookFactor = 6
	slowHookMax    = 30 * time.Minute
	// memberSaveTimeout is when the member would release a key although deactivate has not returned.
	// The agent kills the service killMargin earlier.
	memberSaveTimeout, killMargin = time.Hour, time.Minute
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
	config  *Config
	report  *reporter

	// stuck fires if the service does not give up a key. Only a kill can then free that key. It also
	// fires if a kill interrupts a deactivate hook.
	stuck        *event
	hasActivated atomic.Bool
	drops        atomic.Int64 // successful deactivate hooks
	loaded       sync.Map     // the set of each *loadedKey for which drop has not finished
}

// loadedKey is a key of which the service may have a copy. It is the Value of its activation.
type loadedKey struct {
	*lookupclient.Activation
	turn    chan struct{} // holds a token while the start or deactivate hook runs
	dropErr error         // the result of drop; turn guards it
}

func newHooks(s *service) *hooks {
	return &hooks{service: s, config: s.config, report: s.report, stuck: newEvent()}
}

func (h *hooks) call(ctx context.Context, name string, key *loadedKey, save *bool) error {
	_, err := h.post(ctx, name, key, save)
	return err
}

// post calls a hook, and returns the start of its response.
func (h *hooks) post(ctx context.Context, name string, key *loadedKey, save *bool) ([]byte, error) {
	body, err := json.Marshal(hookRequest{key.Identity.Kind, key.Identity.Key, uint64(key.Epoch), save})
	if err != nil {
		return nil, err
	}
	path := url.URL{Path: strings.TrimSuffix(h.config.Hooks, "/") + "/" + name}
	return h.service.call(ctx, h.service.hookTransport, http.MethodPost, path.EscapedPath(), body)
}

// whileProgressing returns the context for a hook that may have to wait for its turn in the service.
// The timeout counts only the time in which the service sends nothing.
func (h *hooks) whileProgressing(timeout time.Duration) (context.Context, context.CancelFunc) {
	limit := min(max(slowHookFactor*timeout, h.config.LeaveTimeout), slowHookMax)
	limit = max(limit, timeout)
	ctx, cancel := context.WithCancel(h.service.ctx)
	return h.service.activity.withSilenceLimit(ctx, timeout, h.config.ResponseTimeout, limit), cancel
}

func (h *hooks) reportFailure(name string, key *loadedKey, err error) {
	if h.service.ctx.Err() == nil {
		h.report.hookError(name, key.Identity, err)
	}
}

func (h *hooks) activate(ctx context.Context, a *lookupclient.Activation) error {
	key := &loadedKey{Activation: a, turn: make(chan struct{}, 1)}
	a.Value = key
	loading, cancel := context.WithTimeoutCause(h.service.ctx, h.config.HookTimeout, noResponse(h.config.HookTimeout))
	defer cancel()
	err := h.call(loading, "activate", key, nil)
	if err == nil {
		h.hasActivated.Store(true)
		h.loaded.Store(key, nil)
		return nil
	}
	status := statusOf(err)
	if status == http.StatusNotFound || status == http.StatusGone {
		if !h.hasActivated.Load() {
			h.report.warn("the activate hook has refused every key so far; check --hooks", "error", err)
		}
		return fmt.Errorf("%w: %w", lookupclient.ErrNoSuchIdentity, err)
	}
	h.reportFailure("activate", key, err)
	if status != 0 {
		return err
	}
	h.loaded.Store(key, nil) // the service may have loaded it
	if !h.dropOrAwaitKill(key, false) {
		// The key may have crashed the service. A reported failure would pass it straight to the next
		// member, so wait until this one is closed, and let the leader see a death.
		<-ctx.Done()
	}
	return err
}

func (h *hooks) run(a *lookupclient.Activation) {
	if err := h.start(a.Value.(*loadedKey)); err != nil {
		a.Fail(err)
		return
	}
	<-a.Context().Done()
}

func (h *hooks) start(key *loadedKey) error {
	key.turn <- struct{}{}
	defer func() { <-key.turn }()
	if key.Check() != nil {
		return nil // it is stopping already
	}
	ctx, cancel := h.whileProgressing(h.config.HookTimeout)
	defer cancel()
	err := h.call(ctx, "start", key, nil)
	if err == nil || statusOf(err) == http.StatusNotFound { // the hook is optional
		return nil
	}
	h.reportFailure("start", key, err)
	return err
}

func (h *hooks) deactivate(a *lookupclient.Activation, d lookupclient.Deactivation) {
	lostDuringStop := errors.Is(context.Cause(d.Context()), lookupclient.ErrLeaseLost)
	if lostDuringStop || errors.Is(d.Cause, lookupclient.ErrLeaseLost) {
		h.service.killForLostLease()
	}
	h.dropOrAwaitKill(a.Value.(*loadedKey), d.MaySave)
}

// dropOrAwaitKill returns when the service has no copy of a key. If the hook does not confirm that, it
// waits until the run has saved the other keys and killed the service, and returns false.
func (h *hooks) dropOrAwaitKill(key *loadedKey, save bool) bool {
	lastResort := time.AfterFunc(memberSaveTimeout-killMargin, func() {
		h.service.fail(reasonHook, fmt.Errorf("cannot deactivate %v in time", key.Identity))
	})
	defer lastResort.Stop()
	err := h.drop(key, save)
	if err == nil {
		return true
	}
	h.service.retire(serviceFailure{reasonHook, fmt.Errorf("cannot deactivate %v: %w", key.Identity, err)})
	h.stuck.fire()
	_ = h.service.process.wait() // if it survives, the member is closed by now, and releases nothing
	return false
}

// drop makes the service give up a key. Further calls return the result of the first.
func (h *hooks) drop(key *loadedKey, save bool) error {
	key.turn <- struct{}{}
	defer func() { <-key.turn }()
	if _, ok := h.loaded.Load(key); ok {
		key.dropErr = h.retryDeactivate(key, save)
		h.loaded.Delete(key)
	}
	return key.dropErr
}

// retryDeactivate calls the deactivate hook until it succeeds, or no key has been dropped for the
// stop timeout.
func (h *hooks) retryDeactivate(key *loadedKey, save bool) error {
	timeout := h.config.StopTimeout
	ctx, cancel := h.whileProgressing(timeout)
	defer cancel()
	delays := &backoff.ExponentialBackOff{InitialInterval: retryDelayMin, MaxInterval: retryDelayMax, Multiplier: 2, RandomizationFactor: 0.5}
	drops, lastDrop := h.drops.Load(), time.Now()
	for {
		err := h.call(ctx, "deactivate", key, &save)
		if err == nil {
			h.drops.Add(1)
			return nil
		}
		h.reportFailure("deactivate", key, err)
		if n := h.drops.Load(); n != drops {
			drops, lastDrop = n, time.Now()
		}
		if time.Since(lastDrop) >= timeout || !ctxtime.Wait(ctx, delays.NextBackOff()) {
			return err
		}
	}
}

// saveAll stops each key that the member owns, and waits until its deactivate hook has succeeded or
// failed for good. The member could not, because stuck keys may fill all its slots for Deactivate.
func (h *hooks) saveAll() {
	var saves errgroup.Group
	saves.SetLimit(h.config.MaxHooks)
	for k := range h.loaded.Range {
		key := k.(*loadedKey)
		saves.Go(func() error {
			key.Stop()
			<-key.Context().Done() // follows the key's last request
			requestTimedOut := errors.Is(context.Cause(key.Context()), lookupclient.ErrStopTimeout)
			if key.LeaseLeft() <= 0 && !requestTimedOut {
				return nil // it is not this member's
			}
			return h.drop(key, true)
		})
	}
	_ = saves.Wait() // drop has reported the errors
}
