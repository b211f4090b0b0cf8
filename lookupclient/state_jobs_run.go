package lookupclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/lookupclient/internal/deepcopy"
)

// This file makes one attempt of a job: it calls the handler, and commits the result.

var errJobNoReturn = errors.New("the job's handler has ended its goroutine")

// Run implements [jobs.Row].
func (j *keyJobs[T]) Run(ctx context.Context, token string, attempt int) (err error) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(ErrJobCanceled) // a goroutine that the handler has left behind must not write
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

	err = j.commitResult(ctx, token, result)
	if err == nil || errors.As(err, new(*jobs.HandlerError)) {
		kept.remove(token)
	} else if !isKept { // the handler's work may be costly, and only the write has failed
		kept.add(token, result)
	}
	return err
}

// awaitHandler returns the result of a job's handler. It does not wait for one that ignores ctx, because that
// would hold up the key's move.
func (j *keyJobs[T]) awaitHandler(ctx context.Context, entry *jobs.Entry, attempt int) (Change[T], error) {
	a := j.cell.activation
	value, err := j.cell.state.Get(a)
	if err != nil {
		return nil, err
	}
	job := Job[T, json.RawMessage]{Key: a.Identity.Key, Args: entry.Args, Token: entry.Token, Attempt: attempt}
	job.Value = deepcopy.Of(value)
	// Job.Update ends with the handler. Inside the result, it would wait for the result's own turn.
	handling, endHandling := context.WithCancel(ctx)
	defer endHandling()
	job.update = func(callCtx context.Context, change Change[T]) (T, error) {
		return j.updateFor(callCtx, handling, entry.Token, change)
	}
	handle := j.cell.state.handlers.job(entry.Name).run.(jobFunc[T])

	var result Change[T]
	returned := make(chan error, 1)
	go func() {
		var err error = &jobs.HandlerError{Err: errJobNoReturn}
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
	if ctx.Err() != nil { // a result may then only say that the work was interrupted
		return nil, context.Cause(ctx)
	}
	return result, err
}

// updateFor implements [Job.Update] for the attempt that has the context attempt.
func (j *keyJobs[T]) updateFor(ctx, attempt context.Context, token string, change Change[T]) (zero T, _ error) {
	if attempt.Err() != nil {
		return zero, ErrJobCanceled
	}
	v, err := j.store(ctx, func(v *T, h *jobs.Header) (next *jobs.Header, err error) {
		if h.Find(token) == nil || attempt.Err() != nil {
			return nil, ErrJobCanceled
		}
		return j.applyJobChange(v, h, change)
	})
	if failure, ok := errors.AsType[*jobs.HandlerError](err); ok {
		return zero, failure.Err
	}
	return deepcopy.Of(v), err // the job reads it beside the key's turns
}

// errTokenGone ends the commit of a job that is no longer in its row.
var errTokenGone = errors.New("the row lacks the job's token")

// commitResult stores a result together with the removal of its job. The token decides, inside the write,
// because the context of a canceled job may be canceled too late.
func (j *keyJobs[T]) commitResult(ctx context.Context, token string, result Change[T]) error {
	var changed *T
	_, err := j.store(ctx, func(v *T, h *jobs.Header) (*jobs.Header, error) {
		job := h.Find(token)
		if job == nil {
			return nil, errTokenGone
		}
		h = h.WithFinished(job)
		if result == nil {
			return h, nil
		}
		changed = v
		return j.applyJobChange(v, h, result)
	})
	if errors.Is(err, errTokenGone) {
		return nil
	}
	if errors.Is(err, ErrNotWritten) && changed != nil {
		// A value that the store cannot encode is the job's fault. Keeping that result would never end the job.
		if invalid := j.checkStorable(*changed); invalid != nil {
			return invalid
		}
	}
	return err
}

// checkStorable returns a [*jobs.HandlerError] if the store refuses a value, whatever its database does.
func (j *keyJobs[T]) checkStorable(v T) error {
	return j.callJobCode(func() error {
		_, _, err := j.cell.state.store().Preview(v)
		return err
	})
}

// applyJobChange is State.applyChange for a change whose failure is that of a job or a message.
func (j *keyJobs[T]) applyJobChange(v *T, h *jobs.Header, change Change[T]) (next *jobs.Header, err error) {
	err = j.callJobCode(func() (err error) {
		next, err = j.cell.applyChange(v, h, change)
		return err
	})
	return next, err
}

// callJobCode calls the application's code, and returns its error or panic as a [*jobs.HandlerError]. A panic
// need not stop the activation, because that code has only copies.
func (j *keyJobs[T]) callJobCode(f func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			crash := &PanicError{Value: value, Stack: debug.Stack()}
			j.cell.kind.logger().Error("a job or a message panicked",
				"identity", j.cell.activation.Identity.String(), "error", fmt.Sprint(value), stackKey, string(crash.Stack))
			err = crash
		}
		if err != nil {
			err = &jobs.HandlerError{Err: err}
		}
	}()
	return f()
}

// keptResultTime is how long a result whose commit has failed spares its job another call of the handler.
const keptResultTime = 10 * time.Minute

// keptResults has the results whose commit has failed, by token. They outlast their activations, because a
// write with an unknown outcome stops those.
type keptResults struct{ byToken sync.Map }

func (k *keptResults) add(token string, result any) {
	k.byToken.Store(token, result)
	time.AfterFunc(keptResultTime, func() { k.remove(token) })
}

// get returns nil if there is no result.
func (k *keptResults) get(token string) any {
	result, _ := k.byToken.Load(token)
	return result
}

func (k *keptResults) remove(token string) { k.byToken.Delete(token) }
