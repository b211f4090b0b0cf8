package keywork

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/internal/keywork/jobcalls"
	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file has all that a host needs of its process. Package lookupclient implements Member and Key. A Go State and
// the agent's link each implement Table and Row.

// Member is the member that owns a host. Its methods may run concurrently.
type Member interface {
	// Cluster returns the ID of the cluster that the member has joined.
	Cluster() string
	// Incarnation returns the member's current incarnation, or zero while the member has no lease.
	Incarnation() placement.Incarnation
	// LiveMembers returns the live members of the cluster, including this one.
	LiveMembers(ctx context.Context) ([]*apiv1.Member, error)
	// KindTable returns the cluster's record of a kind's table, or [ErrNoRecords].
	KindTable(ctx context.Context, kind string) (*apiv1.KindTable, error)
	// ReportTable changes that record, and returns the result, or [ErrNoRecords].
	ReportTable(ctx context.Context, report *apiv1.ReportKindTableRequest) (*apiv1.KindTable, error)
	// VisitAlarms calls visit for each alarm of a kind.
	VisitAlarms(ctx context.Context, kind string, visit func(key string, due time.Time)) error
	// WithRow calls work while a key is active under an epoch. The call takes no turn, because a write of the row needs
	// one. The context of work ends once the key begins to stop. The row is nil if the kind has no jobs.
	WithRow(ctx context.Context, id placement.Identity, epoch placement.Epoch, work func(context.Context, Row) error) error
	// IsGone reports whether an error of WithRow means that the member no longer has the activation.
	IsGone(err error) bool
}

// ErrNoRecords indicates that the servers' version or the cluster's feature level has no records of tables.
var ErrNoRecords = errors.New("the cluster keeps no records of tables")

// Key is one activation of the member. Its methods may run concurrently.
type Key interface {
	runner.Holder
	// Placement returns the activation's identity and epoch.
	Placement() (placement.Identity, placement.Epoch)
	// Lifetime returns a context that is done once the activation has ended.
	Lifetime() context.Context
	// DrainWith makes a graceful stop of the activation call drain, and wait a limited time for its channel.
	DrainWith(drain func() <-chan struct{})
	// BeginDelivery lets the key's alarm use the leader's reserve, until end is called.
	BeginDelivery() (end func())
}

// Row is the stored row of one activation. A method that loads or writes the row must pass the change of its header to
// [Queue.Report] before the method returns.
type Row interface {
	runner.Row
	// Load returns once the key's queue knows the row's entries.
	Load(ctx context.Context) error
	// Receive stores a delivery of messages. The ack is valid only if the error is nil.
	Receive(ctx context.Context, d jobrow.Delivery) (jobrow.Ack, error)
	// Enter tells the State's side that the host calls the other methods, until leave is called. isUse is false if those
	// calls must not keep the key from being idle.
	Enter(isUse bool) (leave func())
}

// Table is the rows of one kind. Its methods claim no row, so any member may call them.
type Table interface {
	sweep.Marks
	// IsOpen reports whether the other methods can work. Until they can, they return [ErrNoState].
	IsOpen() bool
	// Headers reads the page that follows a key, or the first page for "".
	Headers(ctx context.Context, after string) (jobrow.HeaderPage, error)
	// Header returns the JSON of one row's header, or "" if there is none.
	Header(ctx context.Context, key string) (string, error)
	// Scan reads a page like Headers, and returns the keys that may need an alarm, with the function that wakes them.
	Scan(ctx context.Context, after string) (sweep.Page, error)
}

// ErrNoState is the error of a [Table] that is not open. The leader puts the member's name before its text.
var ErrNoState = fmt.Errorf("%w: its service has no State with jobs, messages or a deadline", jobcalls.ErrUnsupported)
