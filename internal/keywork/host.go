package keywork

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/internal/throttle"
	"github.com/berth/berth/placement"
)

// Config describes the stored work of one member.
type Config struct {
	// Name is the member's name.
	Name placement.MemberID
	// Kinds has each kind of the member, by name.
	Kinds map[string]Kind
	// Labels has the application's labels of the member.
	Labels map[string]string

	// Post carries the member's messages. It is nil if the process has no port for other members.
	Post *Post
	// ErrNoPost is the error of each delivery if Post is nil.
	ErrNoPost error

	// Log returns the logger for what an operator must see.
	Log func() *slog.Logger
	// RepeatsField names the field of a warning that counts its suppressed repeats, as in the process's other warnings.
	RepeatsField string
	// Observe counts an attempt in the process's metrics. It must not block.
	Observe func(Attempt)
	// TracerProvider receives the spans of the attempts. It may be nil.
	TracerProvider trace.TracerProvider
}

// Kind describes the storage of one kind. The zero value is a kind that stores nothing.
type Kind struct {
	// TableID identifies the kind's table. It is empty if the table has no ID, or is not open when the member joins.
	TableID string
	// MayHaveJobs indicates that the kind has a State with jobs or messages, or may get one after the join.
	MayHaveJobs bool
	// Table is nil if no row of the kind can need an alarm, or if the rows cannot be listed.
	Table Table
	// Marks stores the kind's mark, even if the kind has no Table. It is nil for an application's own storage, which the
	// host then compares only with that of the live members.
	Marks sweep.Marks
	// ComputesDeadlines reports whether [Table.Scan] computes deadlines with the application's code, so that a new release
	// can change them. It may be nil.
	ComputesDeadlines func() bool
}

// Host does the stored work of one member. It is safe for concurrent use.
type Host struct {
	member Member
	config Config
	runner *runner.Runner
	tables tableCheck
	lost   lostWrites

	signals map[string]kindSignals // by kind; the map does not change

	isForDevelopment atomic.Bool

	labels  map[string]string
	sendErr error // why the member cannot send messages, or nil

	warnings    *throttle.Limiter[subject]
	loggedNames Names // the limiter never forgets a subject

	drainEnded context.Context // done once EndDrain is called
	endDrain   func()
}

// NewHost returns the host of a member that has yet to join. It calls no method of the member.
func NewHost(member Member, config Config) *Host {
	h := &Host{member: member, config: config, warnings: throttle.New[subject](warnInterval)}
	h.chooseLabels()
	h.signals = map[string]kindSignals{}
	for name := range config.Kinds {
		h.signals[name] = newKindSignals()
	}
	h.tables.done = make(chan struct{})
	h.drainEnded, h.endDrain = context.WithCancel(context.Background())
	h.runner = runner.NewRunner(runner.Config{
		Deliver: h.deliver, Observe: h.observe, OnSeparateTables: h.logSeparateTables, TracerProvider: config.TracerProvider,
	})
	return h
}

// Labels returns the labels with which the member must join: those of the application, and those of its stored work.
func (h *Host) Labels() map[string]string { return h.labels }

// chooseLabels sets labels and sendErr. It omits a label that would exceed a limit, so that the member can still join.
// The label for messages comes first: without it, no message arrives, but a table without its label is still compared.
func (h *Host) chooseLabels() {
	h.labels = map[string]string{}
	maps.Copy(h.labels, h.config.Labels)
	hasRoom := func() bool { return len(h.labels) < placement.MemberLabelsMax }

	switch {
	case h.config.Post == nil:
		h.sendErr = h.config.ErrNoPost
	case !hasRoom():
		h.sendErr = errNoRoomForPost
	case len(h.kindsWith(mayHaveJobs)) > 0:
		h.labels[Label] = h.config.Post.LabelValue()
	}
	for _, name := range h.kindsWith(hasTableID) {
		if label := tableLabel(name); hasRoom() && len(label) <= placement.LabelBytesMax {
			h.labels[label] = h.config.Kinds[name].TableID
		}
	}
}

// kindsWith returns the sorted names of the kinds that have a property.
func (h *Host) kindsWith(property func(Kind) bool) []string {
	names := slices.Sorted(maps.Keys(h.config.Kinds))
	return slices.DeleteFunc(names, func(name string) bool { return !property(h.config.Kinds[name]) })
}

func hasTableID(k Kind) bool { return k.TableID != "" }

func hasTable(k Kind) bool { return k.Table != nil }

func mayHaveJobs(k Kind) bool { return k.MayHaveJobs }
