package keywork

import (
	"context"
	"log/slog"
	"maps"
	"slices"

	"go.opentelemetry.io/otel/trace"

	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/placement"
)

// Config describes the stored work of one member.
type Config struct {
	// Name is the member's name.
	Name placement.MemberID
	// Kinds has each kind of the member, by name.
	Kinds map[string]Kind
	// Log returns the logger for what an operator must see.
	Log func() *slog.Logger
	// Deliver passes a delivery to the owner of its receiver.
	Deliver runner.Deliver
	// Observe counts an attempt in the process's metrics. It must not block.
	Observe func(Attempt)
	// TracerProvider receives the spans of the attempts. It may be nil.
	TracerProvider trace.TracerProvider
}

// Kind describes the storage of one kind. The zero value is a kind that stores nothing.
type Kind struct {
	// TableID identifies the kind's table. It is empty if the table has no ID, or is not open when the member joins.
	TableID string
	// Table is nil if no row of the kind can need an alarm, or if the rows cannot be listed.
	Table Table
}

// Host does the stored work of one member. It is safe for concurrent use.
type Host struct {
	member Member
	config Config
	runner *runner.Runner
	tables tableCheck

	drainEnded context.Context // done once EndDrain is called
	endDrain   func()
}

// NewHost returns the host of a member that has yet to join. It calls no method of the member.
func NewHost(member Member, config Config) *Host {
	h := &Host{member: member, config: config}
	h.tables.done = make(chan struct{})
	h.drainEnded, h.endDrain = context.WithCancel(context.Background())
	h.runner = runner.NewRunner(runner.Config{Deliver: config.Deliver, Observe: config.Observe, TracerProvider: config.TracerProvider})
	return h
}

// Labels returns a copy of the application's labels, with those that the member must announce for its stored work. It
// omits a label that would exceed a limit, because the member could otherwise not join.
func (h *Host) Labels(application map[string]string) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, application)
	add := func(name, value string) (hasRoom bool) {
		hasRoom = len(name) <= placement.LabelBytesMax && len(labels) < placement.MemberLabelsMax
		if hasRoom {
			labels[name] = value
		}
		return hasRoom
	}
	for _, name := range h.kindsWith(hasTableID) {
		add(tableLabel(name), h.config.Kinds[name].TableID)
	}
	return labels
}

// kindsWith returns the sorted names of the kinds that have a property.
func (h *Host) kindsWith(property func(Kind) bool) []string {
	names := slices.Sorted(maps.Keys(h.config.Kinds))
	return slices.DeleteFunc(names, func(name string) bool { return !property(h.config.Kinds[name]) })
}

func hasTableID(k Kind) bool { return k.TableID != "" }

func hasTable(k Kind) bool { return k.Table != nil }
