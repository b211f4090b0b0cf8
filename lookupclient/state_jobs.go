package lookupclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// This file has the public API of jobs and messages. state_jobs_row.go stores them, state_jobs_run.go runs a
// job, and state_jobs_receive.go applies a message. Package runner decides when each of those happens.

// ErrJobCanceled means that [Job.Update] has changed nothing, because the job was canceled, replaced or
// deleted, or because its attempt has ended. The job's handler should return.
var ErrJobCanceled = errors.New("the job is canceled, or its attempt has ended")

// Change is a function that changes a copy of a key's value. Through key, it may also schedule and cancel
// jobs, and send messages. If it returns an error, none of that is stored. The key's other requests wait for
// a Change, so it should be quick. It should have no other effect, because its write may fail.
type Change[T any] = func(v *T, key *Key) error

// Change is like [State.Batch], but its function also gets a [Key], with which it can schedule jobs and send
// messages. It has the rules and errors of Batch. If ctx has a sampled span, those jobs and messages continue
// its trace.
//
// Requests that call Change concurrently share one write. If the handler has called [State.Get], no other update
// comes between that call and its change. The caller may modify the returned value. Do not decide a second change
// from that value, because other updates can come between two changes: decide inside the function.
//
// A new job or message needs an alarm in the cluster, which wakes the key if its owner crashes. If the
// cluster cannot set that alarm, Change stores nothing, and returns [ErrNotWritten].
func (s *State[T]) Change(ctx context.Context, a *Activation, change Change[T]) (T, error) {
	cell, err := s.cellOf(a)
	if err != nil {
		var zero T
		return zero, err
	}
	traced := inTrace(jobrow.TraceParent(ctx), change)
	return s.batch(ctx, a, func(v *T, h *jobrow.Header) (*jobrow.Header, error) { return cell.applyChange(v, h, traced) })
}

// inTrace returns a change whose jobs and messages continue a trace. traceParent is empty if there is none.
func inTrace[T any](traceParent string, change Change[T]) Change[T] {
	if traceParent == "" {
		return change
	}
	return func(v *T, key *Key) error {
		key.traceParent = traceParent
		return change(v, key)
	}
}

// applyChange calls change for v, and returns h with the jobs and messages that change has added or removed.
func (c *stateCell[T]) applyChange(v *T, h *jobrow.Header, change Change[T]) (*jobrow.Header, error) {
	key := &Key{activation: c.activation, handlers: c.state.handlers, canSend: c.kind.canSend, header: h}
	key.reset = func() { *v = c.delete(*v) }
	defer key.isClosed.Store(true)
	err := change(v, key)
	return key.header, cmp.Or(err, key.err)
}

// Job is one attempt of a job, for a State of type T and arguments of type A.
type Job[T, A any] struct {
	// Key is the key of the job's identity.
	Key string
	// Value is a copy of the key's value from when the attempt began.
	Value T
	// Args are the [JobOptions.Args] with which the job was scheduled.
	Args A
	// Token is the same in each attempt of a job, and differs between jobs. Pass it to other services as an
	// idempotency key. A retry keeps it: see [JobOptions.ID].
	Token string
	// Attempt counts from 1. Only the job's own failures raise it, and not a move, an outage or a crash that
	// another job has caused.
	Attempt int

	update func(context.Context, Change[T]) (T, error)
}

// Update stores a change while the job is running, such as its progress, and returns the new value. It
// returns the errors of [State.Change] and [Activation.Do], and [ErrJobCanceled].
func (j *Job[T, A]) Update(ctx context.Context, change Change[T]) (T, error) {
	// An application's unit test may construct a Job directly, to call its handler.
	if j.update == nil {
		return j.Value, fmt.Errorf("%w: no member runs this Job", ErrInvalid)
	}
	return j.update(ctx, change)
}

// Message is a message that [Key.Send] has sent, with arguments of type A.
type Message[A any] struct {
	From placement.Identity
	Args A
}

// HandleJob registers the handler for the jobs that [Key.Schedule] adds under a name. A stored job runs on
// its key's owner, at or after its time. Unless it is canceled, it is attempted until one result has been
// stored, in the same write that removes the job. So its result is stored once, but its side effects can
// repeat.
//
// handle takes no turn, so it may be slow. It runs concurrently with the key's requests and other jobs. ctx
// is canceled if the job is canceled, or if its key stops. A graceful stop, such as a move, [Member.Leave] or
// [Activation.Stop], starts no further job, and first waits up to 9.5s for the running ones. Raise
// [Kind.StopTimeout] for longer jobs. A lost lease or a crash cancels ctx immediately.
//
// handle returns its result as a change, or nil. If the changed value cannot be stored, as in an outage or if it
// is too large, the attempts of at least the next ten minutes in this process call only the change again. If
// handle or the change returns an error or panics, handle is called again, after a delay that doubles from a
// second to an hour. A failing job is never discarded. To give up, check [Job.Attempt], and return a change
// instead of an error. To choose the delay, return [RetryAfter].
//
// An attempt that has run for ten minutes without a [Job.Update] may hang, so it is aborted, and the next gets
// twice as long. That does not raise [Job.Attempt]. A process runs up to 256 jobs with this kind and name at a
// time. [HandleJobWith] changes both limits.
//
// Call HandleJob before the member joins. It calls [State.EnableJobs]. [Client.Join] returns [ErrInvalid] if
// the name is registered twice, or exceeds 64 bytes.
func HandleJob[T, A any](s *State[T], name string, handle func(ctx context.Context, job *Job[T, A]) (Change[T], error)) {
	HandleJobWith(s, name, JobPolicy{}, handle)
}

// JobPolicy has the settings of [HandleJobWith]. All are optional.
type JobPolicy struct {
	// Timeout limits each attempt, including the write of its result, and may be up to 24 hours. The handler's
	// context then ends, the attempt can store nothing more, and it counts as a failure. A job with a
	// Timeout is not aborted for running without an update. With [Never], an attempt may run for any time.
	Timeout time.Duration
	// MaxRunning is how many jobs with this name each process runs at a time for a kind, up to 4,096. The others
	// wait, and their Timeout has not begun. A handler that ignores the end of its context does not count.
	// Default: 256.
	MaxRunning int
}

// HandleJobWith is [HandleJob] with a policy. The policy is not stored, so it also applies to the jobs that an
// earlier release has scheduled. [Client.Join] returns [ErrInvalid] if a setting is out of range.
func HandleJobWith[T, A any](
	s *State[T], name string, policy JobPolicy, handle func(ctx context.Context, job *Job[T, A]) (Change[T], error),
) {
	s.EnableJobs()
	s.handlers.checkNew("job", name, handle == nil, s.handlers.jobs[name] != nil)
	if err := jobrow.Policy(policy).Validate(); err != nil && s.handlers.err == nil {
		s.handlers.err = fmt.Errorf("job %q: %w", name, err)
	}
	s.handlers.jobs[name] = &jobHandler{
		policy: jobrow.Policy(policy),
		checkArgs: func(text json.RawMessage) error {
			_, err := decodeArgs[A](text)
			return err
		},
		run: func(ctx context.Context, j Job[T, json.RawMessage]) (Change[T], error) {
			args, err := decodeArgs[A](j.Args)
			if err != nil {
				return nil, err
			}
			token := jobrow.IdempotencyKey(j.Token)
			return handle(ctx, &Job[T, A]{Key: j.Key, Value: j.Value, Args: args, Token: token, Attempt: j.Attempt, update: j.update})
		},
	}
}

// RetryAfter returns an error with which a job's handler, or the change that it returns, chooses the delay
// before the next attempt, as from a provider's Retry-After header. The job keeps its [Job.Token], and the failure
// counts in [Job.Attempt] like any other. A delay of over 24 hours is shortened to that.
//
// The error has the text of err, which may be nil, and it may be wrapped. The handler of a message cannot choose
// its delay.
func RetryAfter(delay time.Duration, err error) error {
	return &jobrow.RetryError{After: delay, Err: err}
}

// HandleMessage registers the handler for the messages that the State's keys receive under a name. handle
// changes the receiver's value, like a [Change]. It may be called several times for one message, but exactly
// one of those calls is stored. A service.Service must run the member.
//
// If handle returns an error or panics, the message is retried like a job until it succeeds, and the sender's
// later messages to this key wait behind it. So do not return an error to say no. If a balance is too low,
// for example, return nil, and send a message back.
//
// The rules of [HandleJob] for the name, and for when to call it, also apply to HandleMessage.
func HandleMessage[T, A any](s *State[T], name string, handle func(v *T, key *Key, m Message[A]) error) {
	s.EnableJobs()
	s.handlers.checkNew("message", name, handle == nil, s.handlers.messages[name] != nil)
	s.handlers.messages[name] = func(v *T, key *Key, m Message[json.RawMessage]) error {
		args, err := decodeArgs[A](m.Args)
		if err != nil {
			return err
		}
		return handle(v, key, Message[A]{From: m.From, Args: args})
	}
}

// EnableJobs lets a State that has no handler send messages. [HandleJob] and [HandleMessage] call it, so no other
// State needs it. Each State keeps the stored jobs and messages for which it has no handler.
//
// Call EnableJobs before the member joins. The Store must be that of package sqlstate, or a wrapper that
// passes on each call with its context.
func (s *State[T]) EnableJobs() {
	if s.handlers == nil {
		s.handlers = &jobHandlers{jobs: map[string]*jobHandler{}, messages: map[string]any{}}
	}
}

// jobHandlers has the handlers of a State's jobs and messages, by name. [Key] uses it and has no type
// parameter, so the handlers are stored as any, and get their type back when they are called.
type jobHandlers struct {
	jobs     map[string]*jobHandler
	messages map[string]any // of messageFunc
	err      error          // of the first invalid registration
}

type jobHandler struct {
	policy    jobrow.Policy
	checkArgs func(json.RawMessage) error
	run       any // a jobFunc
}

type (
	jobFunc[T any]     = func(context.Context, Job[T, json.RawMessage]) (Change[T], error)
	messageFunc[T any] = func(*T, *Key, Message[json.RawMessage]) error
)

// checkNew records the error of an invalid registration. HandleJob and HandleMessage return no error, so Join
// reports it.
func (h *jobHandlers) checkNew(what, name string, isNil, isTaken bool) {
	switch err := checkJobName(name); {
	case h.err != nil:
	case err != nil:
		h.err = fmt.Errorf("invalid %s: %w", what, err)
	case isNil:
		h.err = fmt.Errorf("%s %q has no handler", what, name)
	case isTaken:
		h.err = fmt.Errorf("%s %q is registered twice", what, name)
	}
}

// job returns the handler for a name, or nil if there is none. h may be nil.
func (h *jobHandlers) job(name string) *jobHandler {
	if h == nil {
		return nil
	}
	return h.jobs[name]
}
