package gate

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient/internal/leaseclock"
	"github.com/berth/berth/placement"
)

var errStop = errors.New("the test has stopped it")

// owner is an activation of a serial kind without a member. It records what its gate reports.
type owner struct {
	t      *testing.T
	gate   Gate
	config Config
	scope  leaseclock.Scope

	mu     sync.Mutex
	events []string
}

func newOwner(t *testing.T) *owner {
	o := &owner{t: t, config: Config{Serial: true, MaxQueued: 2, QueueTimeout: 5 * time.Second, StopTimeout: 2 * time.Second}}
	o.scope.Lease = leaseclock.New(t.Context(), 1, func() time.Duration { return 0 }, 0, time.Hour)
	return o
}

func (o *owner) Gate() *Gate                  { return &o.gate }
func (o *owner) Config() *Config              { return &o.config }
func (o *owner) Identity() placement.Identity { return placement.Identity{Kind: "cart", Key: "1"} }
func (o *owner) Epoch() placement.Epoch       { return 7 }
func (o *owner) Scope() *leaseclock.Scope     { return &o.scope }
func (o *owner) HasCrashed() bool             { return errors.Is(o.gate.Cause(), ErrHandlerTimeout) }

func (o *owner) OnUse()                        { o.record("use") }
func (o *owner) OnUnused()                     { o.record("unused") }
func (o *owner) OnProgress()                   { o.record("progress") }
func (o *owner) ReportBusy(QueueStatus, error) { o.record("busy") }
func (o *owner) ReportTimeout(string, error)   { o.record("timeout") }

func (o *owner) OnEmpty(isAbandoned bool) {
	if isAbandoned {
		o.record("abandoned")
	} else {
		o.record("empty")
	}
}

func (o *owner) OnStuck(cause error) {
	o.record("stuck")
	o.gate.Close(cause)
}

func (o *owner) record(event string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.events = append(o.events, event)
}

// wantEvents checks the events since its last call.
func (o *owner) wantEvents(want string) {
	o.t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if got := strings.Join(o.events, " "); got != want {
		o.t.Errorf("got the events %q, want %q", got, want)
	}
	o.events = nil
}

func (o *owner) request(class Class) *Request {
	return NewRequest(context.Background(), o, Spec{Class: class})
}

// admit returns a running request.
func (o *owner) admit(class Class) *Request {
	o.t.Helper()
	r := o.request(class)
	wantErr(o.t, r.Admit(), nil)
	return r
}

// beginAdmit calls Admit concurrently, and returns once that call has returned or is waiting.
func beginAdmit(r *Request) <-chan error {
	result := make(chan error, 1)
	go func() { result <- r.Admit() }()
	synctest.Wait()
	return result
}

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got the error %v, want %v", got, want)
	}
}

func wantElapsed(t *testing.T, since time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(since); got != want {
		t.Errorf("it took %v, want %v", got, want)
	}
}
