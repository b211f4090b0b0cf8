package runner

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/placement"
)

// Key is one activation, as the runner sees it. Its methods may run concurrently.
type Key interface {
	Holder
	Row
}

// Holder is the part of a [Key] that its member implements.
type Holder interface {
	// Hold calls work, and keeps the key from being idle meanwhile. It cancels work's context as soon as
	// the key begins to stop. If the key has stopped, it returns an error instead.
	//
	// isDelivery indicates that work runs no job: it delivers messages, or records why an entry waits. It
	// returns an error unless it has made progress. Hold may refuse such work. The runner then calls it again
	// after a pause, and counts no failure.
	Hold(ctx context.Context, isDelivery bool, work func(ctx context.Context) error) error
	// Move sets the key's alarm for a time, and stops the key.
	Move(wakeAt time.Time)
}

// Row is the part of a [Key] that its State implements. A method that loads or writes the row must pass the
// change of the header to [Queue.Report] before it returns.
type Row interface {
	// HasJob reports whether this release has a job with that name. It must not block.
	HasJob(name string) bool
	// Policy returns the settings for the jobs with a name. It may wait until the State is ready.
	Policy(ctx context.Context, name string) (jobrow.Policy, error)
	// Run runs a job, and commits its result together with its removal. It returns nil if the row no longer
	// has the token, and a [*jobrow.HandlerError] if the application's function has failed. The error
	// matches [jobrow.ErrCrashed] if the job's process has ended. Once ctx is done, Run returns promptly, and the
	// attempt begins no further write. The entries that the job adds get the [jobrow.TraceParent] of ctx.
	Run(ctx context.Context, token string, attempt int) error
	// Amend stores amendments with one write. A queue makes one such call at a time.
	Amend(ctx context.Context, amendments []jobrow.Amendment) error
}

// Result is the outcome of an attempt. Metrics use it as the value of a label.
type Result string

// The results of an attempt.
const (
	Done    Result = "done"
	Aborted Result = "aborted" // the job was canceled, or its key has stopped
	Failed  Result = "failed"
	Waiting Result = "waiting" // this release lacks the job's name
	Stuck   Result = "stuck"   // the entry has failed, waited or run for so long that it needs an operator
)

// Attempt describes the end of an attempt, for the log and the metrics. With the result [Stuck] and without Next, it
// describes an attempt that is still running, and may hang.
type Attempt struct {
	Identity placement.Identity
	Name     string
	To       string // empty for a job
	Number   int    // one more than the handler's earlier failures
	Result   Result
	Err      error         // nil for Done and Aborted
	Next     time.Time     // of the next attempt, if this one has failed
	Took     time.Duration // for a job's handler and the commit of its result; zero if no handler has returned
}

// Summary returns the log message for an attempt that has an error. The message says what happens next, or
// what an operator should do.
func (a Attempt) Summary() string {
	switch {
	case a.Result == Waiting:
		return "a job waits for a release that has its name"
	case a.Err == errHangs:
		return "a job is stuck in its handler; if it is only slow, store its progress"
	case errors.As(a.Err, new(hangError)):
		return "a job is stuck in its handler, and will be restarted; if it is only slow, store its progress or give it a timeout"
	case a.Result == Stuck && a.To != "":
		return "a message is stuck, and holds up its sender's later ones to that key; fix its error in the receiver"
	case a.Result == Stuck:
		return "a job is stuck, and is retried until it succeeds; fix its error, or cancel it"
	case a.To != "":
		return "a message has failed, and will be retried"
	}
	return "a job has failed, and will be retried"
}

// Deliver passes a delivery to the owner of its receiver.
type Deliver func(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error)

// Config connects a [Runner] to its process.
type Config struct {
	Deliver Deliver
	// Observe is called at the end of each attempt. It must not block.
	Observe func(Attempt)
	// OnSeparateTables is called once for two kinds whose messages go without causes: see causes.go. It may be nil.
	OnSeparateTables func(KindPair)
	// TracerProvider receives the spans of the attempts. It may be nil.
	TracerProvider trace.TracerProvider
}

// Runner runs the jobs and messages of all keys of a process. It is safe for concurrent use.
type Runner struct {
	config        Config
	draining      context.Context // done once Drain is called
	beginDraining func()
	slots         slots
	suspects      suspects
	stuck         stuckKeys
	tracer        trace.Tracer // may be nil

	separateTables sync.Map // has a KindPair as each key

	mu      sync.Mutex
	queues  map[placement.Identity]*Queue // the latest of each key, until it is closed
	running int
	idle    chan struct{} // closed once running is zero; nil unless a drain is waiting
}

// NewRunner returns a runner without keys. A runner has goroutines only for its attempts and their writes, so it
// needs no Close.
func NewRunner(c Config) *Runner {
	r := &Runner{config: c, queues: map[placement.Identity]*Queue{}}
	if c.TracerProvider != nil {
		r.tracer = c.TracerProvider.Tracer(tracerScope)
	}
	r.draining, r.beginDraining = context.WithCancel(context.Background())
	return r
}
