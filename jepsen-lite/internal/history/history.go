package history

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
)

// Outcome is how an operation ended.
type Outcome uint8

// The outcomes of an operation.
const (
	// OutcomeUnknown means that the operation may have taken effect, or still may.
	OutcomeUnknown Outcome = iota
	// OutcomeOK means that the operation took effect.
	OutcomeOK
	// OutcomeFail means that the operation definitely changed nothing.
	OutcomeFail
)

// String returns "unknown", "ok" or "fail".
func (o Outcome) String() string { return [...]string{"unknown", "ok", "fail"}[o] }

// Never is the end time of an operation that has no result.
const Never = math.MaxInt64

// Op is one operation: an invocation joined with its result.
type Op struct {
	Call
	// Begin and End are the times of the invocation and the result. End is [Never] if there is no
	// result.
	Begin, End int64
	Outcome    Outcome
	// Answer is the result. If there is none, only its Op field is set.
	Answer Answer
}

// Timed is a value with its timestamp.
type Timed[T any] struct {
	At int64
	V  T
}

// History is a loaded history. Each slice is sorted by time.
type History struct {
	Run        Run
	Ops        []Op // sorted by Begin
	Holds      []Timed[Hold]
	Writes     []Timed[Write]
	Watches    []Timed[Watch]
	Servers    []Timed[Server]
	Digests    []Timed[Digest]
	Faults     []Timed[Fault]
	Processes  []Timed[Process]
	Phases     []Timed[Phase]
	Restored   []Timed[Restored]
	Usages     []Timed[Usage]
	Replies    []Timed[Reply]
	Recoveries []Timed[Recovery]
	Lags       []Timed[Lag]
	Leaks      []Timed[Leaks]
	// Only berth fault app records Requests, Steps and Experiments.
	Requests    []Timed[Request]
	Steps       []Timed[Step]
	Experiments []Timed[Experiment]
	// End is the last event of a completed run. It is nil if the run was interrupted.
	End *Timed[End]
	// Last is the time of the last event.
	Last int64
	// Torn reports whether the last line was incomplete.
	Torn bool
}

// Open loads a history from a file.
func Open(path string) (*History, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	h, err := Load(f, Limits{})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return h, nil
}

// Load reads a history from r. It returns the errors of [Read], or [ErrOrder] in a [*LineError].
func Load(r io.Reader, limits Limits) (*History, error) {
	h := &History{}
	l := loader{History: h, open: map[uint64]int{}}
	var err error
	if h.Torn, err = Read(r, limits, l.add); err != nil {
		return nil, err
	}
	h.sort()
	return h, nil
}

// FinalServers returns the servers in the cluster at the end of the run: the initial servers plus
// those started later, minus those removed. A removed server does not count even if it was
// restarted afterwards, because server names are never reused.
func (h *History) FinalServers() []string {
	list := slices.Clone(h.Run.Servers)
	for _, p := range h.Processes {
		if p.V.Kind == "server" && p.V.What == ProcessStart && !slices.Contains(list, p.V.Name) {
			list = append(list, p.V.Name)
		}
	}
	return slices.DeleteFunc(list, func(name string) bool {
		return slices.ContainsFunc(h.Processes, func(p Timed[Process]) bool { return p.V.Name == name && p.V.What == ProcessRemoved })
	})
}

// FromEvents builds a history from events, the first of which must be the run event. It returns the
// same errors as [Load].
func FromEvents(events []Event) (*History, error) {
	h := &History{}
	l := loader{History: h, open: map[uint64]int{}}
	for i := range events {
		e := &events[i]
		err := e.Validate()
		if err == nil && (i == 0) != (e.Run != nil) {
			err = ErrNotAHistory
		}
		if err == nil {
			err = l.add(i+1, e)
		}
		if err != nil {
			return nil, &LineError{i + 1, err}
		}
	}
	h.sort()
	return h, nil
}

// loader builds a History one event at a time.
type loader struct {
	*History
	open map[uint64]int // operation number to index in Ops, or answered
}

func timed[T any](e *Event, v *T) Timed[T] { return Timed[T]{e.At, *v} }

func (l *loader) add(line int, e *Event) error {
	l.Last = max(l.Last, e.At)
	switch {
	case e.Run != nil:
		l.Run = *e.Run
	case e.Invoke != nil:
		if _, ok := l.open[e.Invoke.Op]; ok {
			return &LineError{line, fmt.Errorf("%w: operation %d is invoked twice", ErrOrder, e.Invoke.Op)}
		}
		l.open[e.Invoke.Op] = len(l.Ops)
		l.Ops = append(l.Ops, Op{Call: *e.Invoke, Begin: e.At, End: Never, Answer: Answer{Op: e.Invoke.Op}})
	case e.OK != nil:
		return l.addResult(line, e.At, OutcomeOK, e.OK)
	case e.Fail != nil:
		return l.addResult(line, e.At, OutcomeFail, e.Fail)
	case e.Unknown != nil:
		return l.addResult(line, e.At, OutcomeUnknown, e.Unknown)
	case e.Hold != nil:
		l.Holds = append(l.Holds, timed(e, e.Hold))
	case e.Write != nil:
		l.Writes = append(l.Writes, timed(e, e.Write))
	case e.Watch != nil:
		l.Watches = append(l.Watches, timed(e, e.Watch))
	case e.Server != nil:
		l.Servers = append(l.Servers, timed(e, e.Server))
	case e.Digest != nil:
		l.Digests = append(l.Digests, timed(e, e.Digest))
	case e.Fault != nil:
		l.Faults = append(l.Faults, timed(e, e.Fault))
	case e.Process != nil:
		l.Processes = append(l.Processes, timed(e, e.Process))
	case e.Phase != nil:
		l.Phases = append(l.Phases, timed(e, e.Phase))
	case e.Restored != nil:
		l.Restored = append(l.Restored, timed(e, e.Restored))
	case e.Usage != nil:
		l.Usages = append(l.Usages, timed(e, e.Usage))
	case e.Reply != nil:
		l.Replies = append(l.Replies, timed(e, e.Reply))
	case e.Recovery != nil:
		l.Recoveries = append(l.Recoveries, timed(e, e.Recovery))
	case e.Lag != nil:
		l.Lags = append(l.Lags, timed(e, e.Lag))
	case e.Leaks != nil:
		l.Leaks = append(l.Leaks, timed(e, e.Leaks))
	case e.Request != nil:
		l.Requests = append(l.Requests, timed(e, e.Request))
	case e.Step != nil:
		l.Steps = append(l.Steps, timed(e, e.Step))
	case e.Experiment != nil:
		l.Experiments = append(l.Experiments, timed(e, e.Experiment))
	case e.End != nil:
		t := timed(e, e.End)
		l.End = &t
	}
	return nil
}

// answered marks an operation in loader.open that already has a result.
const answered = -1

func (l *loader) addResult(line int, at int64, outcome Outcome, a *Answer) error {
	index, ok := l.open[a.Op]
	switch {
	case !ok:
		return &LineError{line, fmt.Errorf("%w: operation %d has a result but no earlier invocation", ErrOrder, a.Op)}
	case index == answered:
		return &LineError{line, fmt.Errorf("%w: operation %d has two results", ErrOrder, a.Op)}
	}
	op := &l.Ops[index]
	if at < op.Begin {
		return &LineError{line, fmt.Errorf("%w: operation %d ends at %d, before it begins at %d", ErrOrder, a.Op, at, op.Begin)}
	}
	l.open[a.Op] = answered
	op.End, op.Outcome, op.Answer = at, outcome, *a
	return nil
}

func sortByTime[T any](list []Timed[T]) {
	slices.SortStableFunc(list, func(a, b Timed[T]) int { return cmp.Compare(a.At, b.At) })
}

// sort orders all events by time. File order can differ, because a recorder stamps an event before
// it takes the lock to append it.
func (h *History) sort() {
	slices.SortStableFunc(h.Ops, func(a, b Op) int { return cmp.Compare(a.Begin, b.Begin) })
	sortByTime(h.Holds)
	sortByTime(h.Writes)
	sortByTime(h.Watches)
	sortByTime(h.Servers)
	sortByTime(h.Digests)
	sortByTime(h.Faults)
	sortByTime(h.Processes)
	sortByTime(h.Phases)
	sortByTime(h.Restored)
	sortByTime(h.Usages)
	sortByTime(h.Replies)
	sortByTime(h.Recoveries)
	sortByTime(h.Lags)
	sortByTime(h.Leaks)
	sortByTime(h.Requests)
	sortByTime(h.Steps)
	sortByTime(h.Experiments)
}
