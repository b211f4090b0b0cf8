package lookupclient

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/internal/alarms"
	"github.com/berth/berth/lookupclient/internal/roundtrip"
	"github.com/berth/berth/placement"
)

// ErrNoService means that a change has called [Key.Send] in a member that no service.Service runs. Only a
// service can deliver messages.
var ErrNoService = errors.New("messages need a service.Service")

// Key lets a [Change] schedule and cancel the jobs of its identity, and send messages. The effects of its
// methods are stored in the same write as the value, or not at all. So a Key is valid only during its change,
// and its methods panic afterwards.
//
// If Schedule or Send returns an error, the whole change fails, even if the change ignores that error.
type Key struct {
	activation   *Activation
	handlers     *jobHandlers // nil for a State without jobs
	reset        func()       // deletes the value
	header       *jobrow.Header
	err          error
	traceParent  string // for the new entries
	canSend      bool   // a service.Service runs the member
	finishesWork bool   // the change is that of a job or a message
	isClosed     atomic.Bool
}

// JobOptions are the settings of [Key.Schedule]. All are optional.
type JobOptions struct {
	// ID names the job for [Key.Cancel], in up to 512 bytes. If the key already has a job with that ID, the
	// new job replaces it, even if it is running. If that job has failed, and has the same name and arguments,
	// the new job is its retry, and keeps its [Job.Token].
	ID string
	// At is the earliest time at which the job runs. Default: now.
	At time.Time
	// Args is stored as up to 64 KiB and 256 levels of JSON, and is decoded into [Job.Args].
	Args any
}

// Identity returns the key's identity.
func (k *Key) Identity() placement.Identity { return k.activation.Identity }

// Schedule adds a job whose name [HandleJob] has registered. It returns [ErrInvalid] for any other name, for
// invalid options, and for arguments that would not reach the handler exactly, such as those with data in an
// unexported field. It returns [ErrLimit] if the arguments are too large or too deep, or if the key's jobs and
// messages would exceed 1 MiB. In the change of a job or a message, that limit is 3 MiB.
func (k *Key) Schedule(name string, options JobOptions) error {
	_, err := k.ScheduleWithToken(name, options)
	return err
}

// ScheduleWithToken is like [Key.Schedule], and also returns the [Job.Token] that the job's handler will get. Keep
// it in the value to find the job's side effect later, as when an order expires during its payment.
func (k *Key) ScheduleWithToken(name string, options JobOptions) (token string, _ error) {
	k.checkOpen()
	if err := k.schedule(name, options); err != nil {
		return "", k.record("schedule", name, err)
	}
	return jobrow.IdempotencyKey(k.header.LastToken()), nil
}

func (k *Key) schedule(name string, options JobOptions) (err error) {
	handler := k.handlers.job(name)
	if handler == nil {
		return fmt.Errorf("%w: the State has no such job; register it with HandleJob", ErrInvalid)
	}
	if len(options.ID) > jobrow.IDBytesMax || !utf8.ValidString(options.ID) {
		return fmt.Errorf("%w: ID %.80q: must be up to %d bytes of UTF-8", ErrInvalid, options.ID, jobrow.IDBytesMax)
	}
	job := jobrow.Entry{Token: jobrow.NewToken(k.activation.Epoch), Name: name, ID: options.ID, At: time.Now().UnixMilli()}
	if !options.At.IsZero() {
		if job.At, err = alarms.Millis(options.At); err != nil {
			return fmt.Errorf("%w: %w", ErrInvalid, err)
		}
	}
	if job.Args, err = encodeArgs(options.Args); err != nil {
		return err
	}
	// If the handler cannot decode the arguments, every attempt would fail. So the caller gets the error now.
	if err := handler.checkArgs(job.Args); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	job.TraceParent = k.traceParent
	return k.grow(k.header.WithJob(job))
}

// Cancel removes the job with an ID, if there is one. If the job is running, its context is canceled, and its
// result is not stored.
//
// If no job has that ID, but one has that name, that job would still run, so the change fails with [ErrInvalid].
func (k *Key) Cancel(id string) {
	k.checkOpen()
	if id == "" {
		return
	}
	var ok bool
	if k.header, ok = k.header.WithCanceled(id); !ok {
		const problem = "that is the name of a job, and no job's ID; schedule the job with an ID that is no job's name, and pass that ID"
		_ = k.record("cancel", id, fmt.Errorf("%w: %s", ErrInvalid, problem))
	}
}

// Send adds a message for another identity, or for the key itself. The receiver's State must handle that
// name, with [HandleMessage] or its counterpart in another language. The message changes its receiver exactly
// once, after the earlier messages from this key to that receiver. If a handler in Go has a type that would
// lose some of the arguments, the message waits with an error.
//
// Send returns the errors of [Key.Schedule], and [ErrNoService].
func (k *Key) Send(to placement.Identity, name string, args any) error {
	k.checkOpen()
	return k.record("send", name, k.send(to, name, args))
}

func (k *Key) send(to placement.Identity, name string, args any) error {
	if k.handlers == nil {
		return fmt.Errorf("%w: to send from a State without handlers, call State.EnableJobs before the member joins", ErrInvalid)
	}
	if !k.canSend {
		return ErrNoService
	}
	if err := cmp.Or(to.Validate(), checkJobName(name)); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	text, err := encodeArgs(args)
	if err != nil {
		return err
	}
	now := time.Now().UnixMilli()
	message := jobrow.Entry{Token: jobrow.NewToken(k.activation.Epoch), Name: name, To: to.String(), At: now, Stamp: now, Args: text}
	message.TraceParent = k.traceParent
	return k.grow(k.header.With(message))
}

// Delete has the effect of [State.Delete]: the change's value becomes zero immediately, and the key's jobs
// are canceled. The messages that the key has sent still arrive.
func (k *Key) Delete() {
	k.checkOpen()
	k.reset()
	k.header = k.header.WithoutJobs()
}

// grow replaces the header with one that has a new entry, unless that exceeds the limit. A replacement that needs
// no further room is always allowed.
func (k *Key) grow(next *jobrow.Header) error {
	limit := jobrow.EntriesBytesMax
	if k.finishesWork {
		limit = jobrow.FinishingBytesMax
	}
	if size := next.EntriesBytes(); size > limit && size > k.header.EntriesBytes() {
		return fmt.Errorf("%w: the key's jobs and messages would have %d bytes of JSON, at most %d are allowed", ErrLimit, size, limit)
	}
	k.header = next
	return nil
}

// record remembers the first error, so that the change fails even if it ignores that error. Otherwise a debit
// could be stored without the message that credits the other account.
func (k *Key) record(operation, name string, err error) error {
	if err != nil {
		err = fmt.Errorf("%v: %s %.80q: %w", k.Identity(), operation, name, err)
		k.err = cmp.Or(k.err, err)
	}
	return err
}

func (k *Key) checkOpen() {
	if k.isClosed.Load() {
		panic("lookupclient: a Key works only inside its change, and this call would not be stored")
	}
}

func checkJobName(name string) error {
	isText := utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
	if name == "" || len(name) > jobrow.NameBytesMax || !isText {
		return fmt.Errorf("name %.80q: must be 1 to %d bytes of UTF-8, without control characters", name, jobrow.NameBytesMax)
	}
	return nil
}

// encodeArgs returns the JSON of a job's or a message's arguments, or nil if there are none.
func encodeArgs(args any) (json.RawMessage, error) {
	if args == nil {
		return nil, nil
	}
	text, err := roundtrip.EncodeArgs(args)
	switch {
	case errors.Is(err, roundtrip.ErrTooDeep):
		return nil, fmt.Errorf("%w: the arguments: %w", ErrLimit, err)
	case err != nil:
		return nil, fmt.Errorf("%w: the arguments: %w", ErrInvalid, err)
	case len(text) > jobrow.ArgsBytesMax:
		return nil, fmt.Errorf("%w: the arguments have %d bytes of JSON, at most %d are allowed", ErrLimit, len(text), jobrow.ArgsBytesMax)
	}
	return text, nil
}

// decodeArgs decodes the arguments of a job or a message. It returns the zero value if there are none.
func decodeArgs[A any](text json.RawMessage) (args A, err error) {
	if len(text) == 0 {
		return args, nil
	}
	if args, err = roundtrip.DecodeArgs[A](text); err != nil {
		return args, fmt.Errorf("the arguments do not fit the handler: %w", err)
	}
	return args, nil
}
