package lookupclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/internal/deepcopy"
	"github.com/berth/berth/lookupclient/internal/roundtrip"
)

// This file makes one attempt of a job: it calls the job's handler, and commits the handler's result.

var errJobNoReturn = errors.New("the job's handler has ended its goroutine")

// Run implements [keywork.Row].
func (j *keyJobs[T]) Run(ctx context.Context, token string, attempt int) (err error) {
	ctx, end := context.WithCancelCause(ctx)
	// The handler may leave a goroutine behind, which must not change the value after this attempt.
	defer end(ErrJobCanceled)
	entry := j.stored.Load().Find(token)
	if entry == nil {
		return nil
	}
	kept := &j.cell.kind.keptResults
	result, isKept := kept.get(token).(Change[T])
	if !isKept {
		if result, err = j.awaitHandler(ctx, entry, attempt); err != nil {
			return err
		}
	}

	isRefused, err := j.commitResult(ctx, token, result)
	// If the result could not be stored, the next attempt need not repeat the handler's work, which may be costly.
	// Even a result that is too large may fit then, once a request has made room. But a change may refuse its result
	// because that is outdated, and only the handler can compute a new one.
	switch isOwnFailure := errors.As(err, new(*jobrow.HandlerError)); {
	case err == nil || isRefused:
		kept.remove(token)
	case !isKept || !isOwnFailure:
		kept.add(token, result)
	}
	return err
}

// awaitHandler calls a job's handler on a new goroutine, and returns its result. Once ctx is done,
// awaitHandler returns without the handler, because a handler that ignores ctx would otherwise delay the
// key's move.
func (j *keyJobs[T]) awaitHandler(ctx context.Context, entry *jobrow.Entry, attempt int) (Change[T], error) {
	a := j.cell.activation
	value, err := j.cell.state.Peek(a)
	if err != nil {
		return nil, err
	}
	job := Job[T, json.RawMessage]{Key: a.Identity.Key, Args: entry.Args, Token: entry.Token, Attempt: attempt}
	job.Value = deepcopy.Of(value)
	// Job.Update must fail once the handler has returned. If the handler's result called it, the call would
	// wait for the turn that the result itself holds.
	handling, endHandling := context.WithCancel(ctx)
	defer endHandling()
	job.update = func(callCtx context.Context, change Change[T]) (T, error) {
		return j.updateFor(callCtx, handling, entry.Token, change)
	}
	handle := j.cell.state.handlers.job(entry.Name).run.(jobFunc[T])

	var result Change[T]
	returned := make(chan error, 1)
	go func() {
		var err error = &jobrow.HandlerError{Err: errJobNoReturn}
		defer func() { returned <- err }()
		err = j.callJobCode(func() (err error) {
			result, err = handle(ctx, job)
			return err
		})
	}()
	select {
	case err = <-returned:
	case <-ctx.Done():
	}
	// If the attempt was canceled, the handler's result may only record that interruption, so it is not
	// stored.
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return result, err
}

// updateFor implements [Job.Update]. ctx is the context of that call, and attempt is done once the job's
// handler has returned or was canceled.
func (j *keyJobs[T]) updateFor(ctx, attempt context.Context, token string, change Change[T]) (zero T, _ error) {
	if attempt.Err() != nil {
		return zero, ErrJobCanceled
	}
	v, err := j.store(ctx, func(v *T, h *jobrow.Header) (next *jobrow.Header, err error) {
		if h.Find(token) == nil || attempt.Err() != nil {
			return nil, ErrJobCanceled
		}
		return j.applyJobChange(v, h, inTrace(jobrow.TraceParent(attempt), change))
	})
	if err == nil {
		j.queue.Report(jobrow.Report{Updated: token})
	}
	if failure, ok := errors.AsType[*jobrow.HandlerError](err); ok {
		return zero, failure.Err
	}
	// The job gets a copy, because it uses the value concurrently with the key's turns.
	return deepcopy.Of(v), err
}

// errTokenGone ends the commit of a result whose job was canceled, replaced or deleted in the meantime.
var errTokenGone = errors.New("the row lacks the job's token")

// commitResult stores a job's result, in the same write that removes the job. isRefused indicates that the
// result's change has returned an error or panicked.
//
// A request may cancel the job in the same batch, before the job's context is canceled. So the context cannot
// decide whether the result still counts. Instead, commitResult looks for the job's token inside the change.
func (j *keyJobs[T]) commitResult(ctx context.Context, token string, result Change[T]) (isRefused bool, err error) {
	var changed *T
	_, err = j.store(ctx, func(v *T, h *jobrow.Header) (*jobrow.Header, error) {
		job := h.Find(token)
		if job == nil {
			return nil, errTokenGone
		}
		h = h.WithFinished(job)
		if result == nil {
			return h, nil
		}
		changed = v
		next, err := j.applyJobChange(v, h, inTrace(jobrow.TraceParent(ctx), result))
		isRefused = err != nil
		return next, err
	})
	if errors.Is(err, errTokenGone) {
		return false, nil
	}
	if errors.As(err, new(*roundtrip.DroppedError)) {
		return false, &jobrow.HandlerError{Err: err}
	}
	if errors.Is(err, ErrNotWritten) && changed != nil {
		// If the store cannot encode the value, the result itself is at fault, and not the database. So the
		// failure counts as the handler's, and gets its backoff.
		if invalid := j.checkStorable(*changed); invalid != nil {
			return isRefused, invalid
		}
	}
	return isRefused, err
}

// checkStorable returns a [*jobrow.HandlerError] if the store rejects a value before any I/O, as when it cannot
// encode the value.
func (j *keyJobs[T]) checkStorable(v T) error {
	return j.callJobCode(func() error {
		_, _, err := j.cell.state.store().Preview(v)
		return err
	})
}

// applyJobChange is stateCell.applyChange for the change of a job or a message. It returns an error or a
// panic of that change as a [*jobrow.HandlerError].
func (j *keyJobs[T]) applyJobChange(v *T, h *jobrow.Header, change Change[T]) (next *jobrow.Header, err error) {
	err = j.callJobCode(func() (err error) {
		next, err = j.cell.applyChange(v, h, func(v *T, key *Key) error {
			key.finishesWork = true
			return change(v, key)
		})
		return err
	})
	return next, err
}

// callJobCode calls the application's code, and returns its error or panic as a [*jobrow.HandlerError]. Unlike
// the panic of a request's handler, this panic does not stop the activation, because the code has changed
// only copies of the value.
func (j *keyJobs[T]) callJobCode(f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			crash := &PanicError{Value: value, Stack: debug.Stack()}
			j.cell.kind.logger().Error("a job or a message panicked",
				"identity", j.cell.activation.Identity.String(), "error", fmt.Sprint(value), stackKey, string(crash.Stack))
			err = crash
		}
		if err != nil {
			err = &jobrow.HandlerError{Err: err}
		}
	}()
	return f()
}

// keptResultTime is how long the result of a job is kept after its commit has failed. Each failure of the
// database renews that time. A further rejection of the value does not, because the result may never become
// storable. The handler must then run again, so that it can give up.
const keptResultTime = 10 * time.Minute

// keptResults has the results of jobs whose commit has failed, by token. The next attempt of such a job only
// repeats the commit, and does not call the handler again. The results belong to the kind and not to an
// activation, because a write with an unknown outcome stops the activation.
type keptResults struct{ byToken sync.Map }

type keptResult struct {
	result any
	expiry *time.Timer
}

// add keeps a result for keptResultTime from now.
func (k *keptResults) add(token string, result any) {
	k.remove(token)
	k.byToken.Store(token, keptResult{result, time.AfterFunc(keptResultTime, func() { k.byToken.Delete(token) })})
}

// get returns the result for a token, or nil. The result is a Change of the State's type.
func (k *keptResults) get(token string) any {
	if kept, ok := k.byToken.Load(token); ok {
		return kept.(keptResult).result
	}
	return nil
}

func (k *keptResults) remove(token string) {
	if kept, ok := k.byToken.LoadAndDelete(token); ok {
		kept.(keptResult).expiry.Stop()
	}
}
