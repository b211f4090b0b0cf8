package lookupclient

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/keywork"
	"github.com/berth/berth/lookupclient/internal/jobhook"
)

// This file has what a member and its activations know of a State. They host States of many types, so none of it
// names the type of the value. activation_statehost.go has what a State needs of them.

// anyState is a State of any type.
type anyState interface {
	validate() error
	storeID() string
	// storeCheck returns nil if the State has no Store.
	storeCheck() func(context.Context) error
	hasJobs() bool
	// scanner returns nil unless package sqlstate has made the State.
	scanner() jobhook.Scanner
	// load claims and reads the row of a new activation.
	load(ctx context.Context, a *Activation, host stateHost, kind *stateKind) (loadedState, error)
}

// loadedState is the result of a load.
type loadedState struct {
	cell   anyStateCell
	isZero bool // the storage had no value, and so no deadline of the application either
	// livesInMemory indicates that the value may get data that the storage lacks, which a stop would lose.
	livesInMemory bool
}

// anyStateCell is a stateCell of any type.
type anyStateCell interface {
	// current returns a pointer to the value. Each write replaces that pointer.
	current() any
	// jobsAlarm returns the time of the alarm that the stored jobs and messages need, or the zero time.
	jobsAlarm() (time.Time, error)
	// jobRow returns nil unless the State has jobs or messages.
	jobRow() keywork.Row
	// confirmedRows returns what the database has confirmed to the activation.
	confirmedRows() *jobhook.Confirmed
}

// stateKind is what the activations of one kind with a State share on one member. It is safe for concurrent use.
type stateKind struct {
	// The member sets these when it joins.
	logger       func() *slog.Logger
	batchSizeMax int           // Kind.MaxQueued
	queueTimeout time.Duration // Kind.QueueTimeout
	mayLoadJobs  bool          // the member can run jobs, and the kind has an alarm to wake them
	canSend      bool          // a service.Service runs the member, and delivers its messages
	watchCopies  chan struct{} // a semaphore: see stateCell.copyForWatcher

	keptResults         keptResults
	warnedOfBusyReads   atomic.Bool
	warnedOfDroppedData atomic.Bool
}
