package lookupclient

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/berth/berth/internal/jobs"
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
	activation *Activation
	handlers   *jobHandlers // nil for a State without jobs
	reset      func()       // deletes the value
	header     *jobs.Header
	err        error
	canSend    bool // a service.Service runs the member
	isClosed   atomic.Bool
}

// JobOptions are the settings of [Key.Schedule]. All are optional.
type JobOptions struct {
	// ID names the job for [Key.Cancel], in up to 512 bytes. If the key already has a job with that ID, the
	// new job replaces it, even if it is running.
	ID string
	// At is the earliest time at which the job runs. Default: now.
	At time.Time
	// Args is stored as up to 64 KiB of JSON, and is decoded into [Job.Args].
	Args any
}

// Identity returns the key's identity.
func (k *Key) Identity() placement.Identity { return k.activation.Identity }

// Schedule adds a job whose name [HandleJob] has registered. It returns [ErrInvalid] for any other name, and
// for invalid options. It returns [ErrLimit] if the arguments are too large, or if the key's jobs and
// messages would exceed 1 MiB.
func (k *Key) Schedule(name string, options JobOptions) error {
	k.checkOpen()
	return k.record("schedule", name, k.schedule(name, options))
}

func (k *Key) schedule(name string, options JobOptions) (err error) {
	handler := k.handlers.job(name)
	if handler == nil {
		return fmt.Errorf("%w: the State has no such job; register it with HandleJob", ErrInvalid)
	}
	if len(options.ID) > jobs.IDBytesMax || !utf8.ValidString(options.ID) {
		return fmt.Errorf("%w: ID %.80q: must be up to %d bytes of UTF-8", ErrInvalid, options.ID, jobs.IDBytesMax)
	}
	job := jobs.Entry{Name: name, ID: options.ID, At: time.Now().UnixMilli()}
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
	k.Cancel(options.ID)
	return k.add(job)
}

// Cancel removes the job with an ID, if there is one. If that job is running, its context is canceled, and
// its result is not stored.
func (k *Key) Cancel(id string) {
	k.checkOpen()
	if id != "" {
		k.header = k.header.WithoutID(id)
	}
}

// Send adds a message for another identity, or for the key itself. The receiver's State must handle that
// name, with [HandleMessage] or its counterpart in another language. The message changes its receiver exactly
// once, after the earlier messages from this key to that receiver.
//
// Send returns the errors of [Key.Schedule], and [ErrNoService].
func (k *Key) Send(to placement.Identity, name string, args any) error {
	k.checkOpen()
	return k.record("send", name, k.send(to, name, args))
}

func (k *Key) send(to placement.Identity, name string, args any) error {
	if k.handlers == nil {
		return fmt.Errorf("%w: the State has no jobs or messages; call State.EnableJobs", ErrInvalid)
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
	return k.add(jobs.Entry{Name: name, To: to.String(), At: now, Stamp: now, Args: text})
}

// Delete has the effect of [State.Delete]: the change's value becomes zero immediately, and the key's jobs
// are canceled. The messages that the key has sent still arrive.
func (k *Key) Delete() {
	k.checkOpen()
	k.reset()
	k.header = k.header.WithoutJobs()
}

func (k *Key) add(e jobs.Entry) error {
	e.Token = jobs.NewToken(k.activation.Epoch)
	k.header = k.header.With(e)
	if size := k.header.EntriesBytes(); size > jobs.EntriesBytesMax {
		return fmt.Errorf("%w: the key's jobs and messages would have %d bytes of JSON, at most %d are allowed",
			ErrLimit, size, jobs.EntriesBytesMax)
	}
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
	if name == "" || len(name) > jobs.NameBytesMax || !isText {
		return fmt.Errorf("name %.80q: must be 1 to %d bytes of UTF-8, without control characters", name, jobs.NameBytesMax)
	}
	return nil
}

// encodeArgs returns the JSON of a job's or a message's arguments, or nil if there are none.
func encodeArgs(args any) (json.RawMessage, error) {
	if args == nil {
		return nil, nil
	}
	text, err := jobs.CompactJSON(args)
	if err == nil {
		err = roundtrip.CheckStrings(args, text)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: the arguments: %w", ErrInvalid, err)
	case len(text) > jobs.ArgsBytesMax:
		return nil, fmt.Errorf("%w: the arguments have %d bytes of JSON, at most %d are allowed", ErrLimit, len(text), jobs.ArgsBytesMax)
	// A json.RawMessage can contain invalid UTF-8. The database would then reject the write of the whole
	// batch.
	case !utf8.Valid(text):
		return nil, fmt.Errorf("%w: the JSON of the arguments is not UTF-8", ErrInvalid)
	case string(text) == "{}" && hasOnlyUnexportedFields(reflect.TypeOf(args)):
		return nil, fmt.Errorf("%w: the arguments' type %T has no exported field, so JSON would store nothing", ErrInvalid, args)
	}
	return text, nil
}

func hasOnlyUnexportedFields(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	hasFields := t.Kind() == reflect.Struct && t.NumField() > 0
	return hasFields && !slices.ContainsFunc(reflect.VisibleFields(t), reflect.StructField.IsExported)
}

// decodeArgs decodes the arguments of a job or a message. It returns the zero value if there are none.
func decodeArgs[A any](text json.RawMessage) (args A, _ error) {
	if len(text) == 0 {
		return args, nil
	}
	if err := json.Unmarshal(text, &args); err != nil {
		return args, fmt.Errorf("the arguments do not fit the handler: %w", err)
	}
	return args, nil
}
