package gate

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// The rows are the table in the comment of Class.
func TestClass(t *testing.T) {
	for name, tt := range map[string]struct {
		class                       Class
		takesTurns, isUse, isSpared bool
	}{
		"Call":       {Call, true, true, false},
		"Subscriber": {Subscriber, false, true, false},
		"Internal":   {Internal, true, false, false},
		"Job":        {Job, false, true, true},
		"JobWrite":   {JobWrite, true, false, true},
		"Delivery":   {Delivery, false, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			alone := newOwner(t)
			alone.admit(tt.class)
			if _, isInUse := alone.gate.CloseIfIdle(errStop, nil); isInUse != tt.isUse {
				t.Errorf("%s: got isInUse %v, want %v", name, isInUse, tt.isUse)
			}

			o := newOwner(t)
			running, r := o.admit(Call), o.request(tt.class)
			admitted := beginAdmit(r)
			if waits := len(admitted) == 0; waits != tt.takesTurns {
				t.Errorf("%s: got waits %v, want %v", name, waits, tt.takesTurns)
			}
			o.gate.SpareJobs()
			o.gate.Close(errStop)
			running.Finish()
			if continues := <-admitted == nil && r.Err() == nil; continues != tt.isSpared {
				t.Errorf("%s: got continues %v, want %v", name, continues, tt.isSpared)
			}
		})
	}
}

func TestAdmit_QueueLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, began := newOwner(t), time.Now()
		o.admit(Call)
		first, second := beginAdmit(o.request(Internal)), beginAdmit(o.request(Internal))
		wantErr(t, o.request(Call).Admit(), ErrBusy)
		wantElapsed(t, began, 0)
		wantErr(t, <-first, ErrBusy)
		wantErr(t, <-second, ErrBusy)
		wantElapsed(t, began, o.config.QueueTimeout)
		o.wantEvents("busy busy busy")
	})
}

func TestAdmit_CleanupPassesFullQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOwner(t)
		o.config.MaxQueued = 0
		running, subscriber := o.admit(Call), o.admit(Subscriber)
		wantErr(t, NewRequest(subscriber, o, Spec{Class: Internal}).Admit(), ErrBusy)
		subscriber.Cancel(errors.New("the client has gone"))
		cleanup := beginAdmit(NewRequest(subscriber, o, Spec{Class: Internal}))
		running.Finish()
		wantErr(t, <-cleanup, nil)
	})
}

func TestAdmit_OwnIdentity(t *testing.T) {
	o := newOwner(t)
	wantErr(t, NewRequest(o.admit(Call), o, Spec{}).Admit(), ErrDeadlock)
}

// A handler calls back into its activation, which has begun to stop.
func TestAdmit_CallbackDuringStop(t *testing.T) {
	for _, tt := range []struct {
		isSerial    bool
		cause, want error
	}{{false, errStop, nil}, {true, errStop, ErrBusy}, {false, ErrHandlerTimeout, ErrBusy}} {
		o := newOwner(t)
		o.config.Serial = tt.isSerial
		handler := o.admit(Call)
		o.gate.Close(tt.cause)
		wantErr(t, NewRequest(handler, o, Spec{}).Admit(), tt.want)
		wantErr(t, o.request(Internal).Admit(), ErrGone)
	}
}

// observer rejects a request if any other is waiting.
type observer struct{ isRevoked bool }

func (o *observer) Revoked() { o.isRevoked = true }

func (*observer) Queued(ahead int) error {
	if ahead > 0 {
		return errStop
	}
	return nil
}

func TestObserver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, router := newOwner(t), &observer{}
		running, r := o.admit(Call), NewRequest(t.Context(), o, Spec{Observer: router})
		admitted := beginAdmit(r)
		wantErr(t, NewRequest(t.Context(), o, Spec{Observer: router}).Admit(), errStop)
		running.Finish()
		wantErr(t, <-admitted, nil)

		o.gate.CancelRequests(errStop)
		wantErr(t, context.Cause(r), errStop)
		if !router.isRevoked {
			t.Error("the observer was not told of the cancellation")
		}
	})
}

func TestClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newOwner(t)
		running, subscriber := o.admit(Internal), o.admit(Delivery)
		queued, closing := beginAdmit(o.request(Internal)), o.gate.Closing()
		if o.gate.Close(errStop) {
			t.Error("Close reports an empty gate")
		}
		o.gate.Close(errors.New("a later cause"))
		<-closing
		wantErr(t, o.gate.Cause(), errStop)
		wantErr(t, <-queued, ErrGone)
		wantErr(t, context.Cause(subscriber), errStop)
		wantErr(t, running.Err(), nil)

		subscriber.Finish()
		o.wantEvents("")
		running.Finish()
		o.wantEvents("empty")
	})
}

func TestAbandon(t *testing.T) {
	o := newOwner(t)
	r := o.admit(Internal)
	o.gate.Close(errStop)
	if !o.gate.Abandon() {
		t.Error("Abandon reports no handler")
	}
	r.Finish()
	o.wantEvents("abandoned")
}

func TestAbortJobs(t *testing.T) {
	o := newOwner(t)
	job := o.admit(Job)
	o.gate.SpareJobs()
	o.gate.Close(errStop)
	wantErr(t, o.request(Job).Admit(), ErrGone)
	o.gate.AbortJobs(errStop)
	wantErr(t, context.Cause(job), errStop)
	wantErr(t, o.request(JobWrite).Admit(), ErrGone)
	if o.gate.SpareJobs() {
		t.Error("a closed gate has spared its jobs")
	}
}

func TestCloseIfIdle_Deliveries(t *testing.T) {
	o := newOwner(t)
	delivery := o.admit(Delivery)
	o.gate.CloseIfIdle(errStop, nil)
	wantErr(t, o.request(Delivery).Admit(), errIdleSender)
	delivery.RecordUse()
	o.admit(Delivery).Finish()
	o.wantEvents("use")

	o.gate.CloseIfIdle(errStop, nil)
	delivery.Finish()
	o.wantEvents("unused")
	for _, isSpared := range []bool{true, false} {
		if isClosed, _ := o.gate.CloseIfIdle(errStop, func() bool { return isSpared }); isClosed == isSpared {
			t.Errorf("with isSpared %v: got isClosed %v", isSpared, isClosed)
		}
	}
}
