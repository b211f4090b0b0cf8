package gate

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient/internal/route"
)

const handlerTimeout = 10 * time.Second

// startHandler returns a running request whose timeout counts.
func startHandler(t *testing.T, spec Spec) (*owner, *Request) {
	o := newOwner(t)
	o.config.HandlerTimeout = handlerTimeout
	r := NewRequest(t.Context(), o, spec)
	wantErr(t, r.Admit(), nil)
	r.StartTimeout()
	t.Cleanup(r.StopTimeout)
	return o, r
}

func TestTimeout_StuckHandler(t *testing.T) {
	for timeoutMin, want := range map[time.Duration]time.Duration{0: handlerTimeout, time.Minute: time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			o, r := startHandler(t, Spec{TimeoutMin: timeoutMin})
			<-r.Done()
			synctest.Wait()
			wantElapsed(t, began, want)
			wantErr(t, context.Cause(r), ErrHandlerTimeout)
			o.wantEvents("stuck timeout")
		})
	}
}

func TestTimeout_PausedWhileParked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, r := startHandler(t, Spec{})
		time.Sleep(handlerTimeout / 2)
		resume := r.Turn().Park()
		time.Sleep(time.Hour)
		resume()
		resumed := time.Now()
		<-r.Done()
		wantElapsed(t, resumed, handlerTimeout)
	})
}

// stalledClient is the transfer of a client that neither reads nor writes.
type stalledClient chan struct{}

func (stalledClient) WaitsForClient(time.Duration) bool { return true }
func (stalledClient) MayFinish() bool                   { return false }
func (stalledClient) IsSteady(time.Duration) bool       { return false }
func (c stalledClient) Cut()                            { close(c) }

func TestTimeout_SlowClientEndsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, cut := time.Now(), make(stalledClient)
		o, r := startHandler(t, Spec{Transfer: cut})
		<-r.Done()
		wantElapsed(t, began, handlerTimeout)
		<-cut
		wantElapsed(t, began, handlerTimeout+route.StreamGrace)
		wantErr(t, o.gate.Cause(), nil)

		// The handler does not return although it no longer waits for its client, so its own code is stuck.
		<-o.gate.Closing()
		wantElapsed(t, began, handlerTimeout+route.StreamGrace+o.config.StopTimeout)
	})
}

func TestTimeout_RequestsWaitForStuckHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, stuck := startHandler(t, Spec{})
		<-stuck.Done()
		began := time.Now()
		patient := beginAdmit(o.request(Call))
		forwarded := beginAdmit(NewRequest(t.Context(), o, Spec{SenderWait: 2 * time.Second}))
		wantErr(t, o.request(Call).Admit(), ErrBusy)

		wantErr(t, <-forwarded, ErrGone)
		wantElapsed(t, began, 1500*time.Millisecond) // in time for the sender to get the rejection
		time.Sleep(time.Second)
		stuck.Finish()
		wantErr(t, <-patient, ErrGone)
		wantElapsed(t, began, 2500*time.Millisecond)
	})
}
