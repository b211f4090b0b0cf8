package lookupclient

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/berth/berth/internal/jobs"
	"github.com/berth/berth/placement"
)

// This file has what an application sees of jobs and messages. state_jobs_row.go stores them,
// state_jobs_run.go runs a job, and state_jobs_receive.go applies messages. Package jobs decides when.

// ErrJobCanceled means that [Job.Update] has changed nothing, because the job was canceled, replaced or
// deleted, or because its attempt has ended. The job's handler should return.
var ErrJobCanceled = errors.New("the job is canceled, or its attempt has ended")

// Change changes a copy of a key's value, and may schedule and cancel jobs, and send messages. If it returns
// an error, none of that is stored. It should be quick, and have no other effect.
type Change[T any] = func(v *T, key *Key) error

// Change is [State.Batch] with a [Key], and has its rules and errors. If the cluster cannot set the alarm
// for a new job or message, the error is [ErrNotWritten].
func (s *State[T]) Change(ctx context.Context, a *Activation, change Change[T]) (T, error) {
	cell, err := s.cellOf(a)
	if err != nil {
		var zero T
		return zero, err
	}
	return s.batch(ctx, a, func(v *T, h *jobs.Header) (*jobs.Header, error) { return cell.applyChange(v, h, change) })
}

// applyChange calls change, and returns the header that it has made of h.
func (c *stateCell[T]) applyChange(v *T, h *jobs.Header, change Change[T]) (*jobs.Header, error) {
	key := &Key{activation: c.activation, handlers: c.state.handlers, canSend: c.kind.canSend, header: h}
	key.reset = func() { *v = c.state.deleted(c.activation.Identity, *v) }
	defer key.isClosed.Store(true)
	err := change(v, key)
	return key.header, cmp.Or(err, key.err)
}

// Job is one attempt of a job, for a State of type T and arguments of type A.
type Job[T, A any] struct {
	// Key is the key of the job's identity.
	Key string
	// Value is a copy of the key's value when the attempt began.
	Value T
	// Args are those of [JobOptions].
	Args A
	// Token is the same in each attempt, and differs between jobs. Use it as an idempotency key.
	Token string
	// Attempt counts from 1. An attempt that a move or a crash has ended may count too.
	Attempt int

	update func(context.Context, Change[T]) (T, error)
}

// Update stores a change while the job runs, such as its progress, and returns the new value. It has the
// errors of [State.Change] and [Activation.Do], and [ErrJobCanceled].
func (j *Job[T, A]) Update(ctx context.Context, change Change[T]) (T, error) {
	if j.update == nil { // an application's test has made j
		return j.Value, fmt.Errorf("%w: no member runs this Job", ErrInvalid)
	}
	return j.update(ctx, change)
}

// Message is a message that [Key.Send] has sent, with arguments of type A.
type Message[A any] struct {
	From placement.Identity
	Args A
}

// HandleJob registers a job for [Key.Schedule]. A stored job runs on its key's owner, at or after its
// time, until one result is committed together with its removal, unless it is canceled first. Its side
// effects can repeat.
//
// handle takes no turn, so it may be slow, and runs beside the key's requests and other jobs. ctx is
// canceled if the job is canceled, or if its key begins to stop, also through [Activation.Stop].
// [Member.Leave] first gives it 9.5s.
//
// The result is a change, or nil. If its write fails, the process calls that change again, but not handle.
// After an error or a panic of either, the job is retried, with a delay that doubles from a second to an
// hour. It is never discarded: to give up, check [Job.Attempt], and return a change.
//
// Like [State.EnableJobs], call HandleJob before the member joins. [Client.Join] returns [ErrInvalid]
// if the name is registered twice, or exceeds 64 bytes.
func HandleJob[T, A any](s *State[T], name string, handle func(ctx context.Context, job *Job[T, A]) (Change[T], error)) {
	s.EnableJobs()
	s.handlers.checkNew("job", name, handle == nil, s.handlers.jobs[name] != nil)
	s.handlers.jobs[name] = &jobHandler{
		checkArgs: func(text json.RawMessage) error {
			_, err := decodeArgs[A](text)
			return err
		},
		run: func(ctx context.Context, j Job[T, json.RawMessage]) (Change[T], error) {
			args, err := decodeArgs[A](j.Args)
			if err != nil {
				return nil, err
			}
			return handle(ctx, &Job[T, A]{Key: j.Key, Value: j.Value, Args: args, Token: j.Token, Attempt: j.Attempt, update: j.update})
		},
	}
}

// HandleMessage registers a message that the State's keys receive. handle is a [Change], and exactly one
// of its calls for a message is stored. A service.Service must run the member.
//
// After an error or a panic, the message is retried like a job, and its sender's later messages to this key
// wait. So refuse a message by sending a reply, and not with an error.
//
// HandleMessage has the rules of [HandleJob] for its name, and for when to call it.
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

// EnableJobs lets the State send messages, and load the rows that have jobs or have received a message. It
// keeps the jobs whose names it lacks. Without it, such a row fails to load. So a release that calls only
// EnableJobs is a safe target for a rollback. [HandleJob] and [HandleMessage] call it.
//
// Call it before the member joins. The Store must be that of package sqlstate, or a wrapper that passes
// on each call with its context.
func (s *State[T]) EnableJobs() {
	if s.handlers == nil {
		s.handlers = &jobHandlers{jobs: map[string]*jobHandler{}, messages: map[string]any{}}
	}
}

// jobHandlers has the jobs and messages of a State, by name. It lacks the State's type, because [Key] does.
type jobHandlers struct {
	jobs     map[string]*jobHandler
	messages map[string]any // of messageFunc
	err      error          // of the first invalid registration
}

type jobHandler struct {
	checkArgs func(json.RawMessage) error
	run       any // a jobFunc
}

type (
	jobFunc[T any]     = func(context.Context, Job[T, json.RawMessage]) (Change[T], error)
	messageFunc[T any] = func(*T, *Key, Message[json.RawMessage]) error
)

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

// job returns the handler for a name, or nil.
func (h *jobHandlers) job(name string) *jobHandler {
	if h == nil {
		return nil
	}
	return h.jobs[name]
}
