package nemesis

import (
	"context"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/switchnet"
)

// World is the system into which faults are injected. A name identifies a server, a member, a lock
// holder process, a client process, or [ClientsHost].
type World interface {
	// Servers returns the names of the cluster's servers. Members, Lockers and Askers return those
	// of the member, lock holder and client processes.
	Servers() []string
	Members() []string
	Lockers() []string
	Askers() []string
	// Leader returns the last known leader, or "" if there is none.
	Leader() string
	// Degrade applies change to every link, on top of other faults, until undo is called. undo may
	// be called more than once, and is not nil even if err is set.
	Degrade(change func(from, to string, l *switchnet.Link)) (undo func() error, err error)
	// Kill, Pause and Stop act on a running process. If the process is not running, Pause takes
	// effect as soon as it starts. Resume undoes one Pause, and Start undoes one Kill or Stop. The
	// calls nest: a process that was paused twice must be resumed twice, and one that was killed or
	// stopped twice must be started twice.
	Kill(name string) error
	Pause(name string) error
	Resume(name string) error
	Stop(name string) error
	Start(name string) error
	// Revive restarts a process that exited by itself, unless a Kill or Stop is in effect.
	Revive(name string) error
	// Transfer transfers leadership to another server.
	Transfer(ctx context.Context) error
	// Replace adds a server and then removes the named one. It returns a description of the
	// outcome, and whether the replacement succeeded.
	Replace(ctx context.Context, name string) (what string, done bool, err error)
	// Damage kills a server, corrupts its disk in a way that draw selects, and restarts it. If the
	// server refuses to start, as it should, Damage replaces it. It returns a description of the
	// corruption and its outcome, and whether anything was corrupted.
	Damage(ctx context.Context, name string, draw uint64) (what string, done bool, err error)
	// Identities returns some of the identities that clients use.
	Identities() []string
	// Block adds a member or an identity to the block list, or removes it.
	Block(ctx context.Context, name string, on bool) error
	// Drain starts or stops draining a member. It does nothing if the member has ended.
	Drain(ctx context.Context, name string, on bool) error
	// PowerLoss kills the servers at the same instant and discards all but keepPercent of their
	// unsynced data. Start undoes it, as it does Kill.
	PowerLoss(names []string, keepPercent int, draw uint64) error
	// Disk applies f to a server's disk, on top of other faults, until undo is called. undo may be
	// called more than once, and is not nil even if err is set.
	Disk(name string, f DiskFault) (undo func() error, err error)
	// Clock applies the jumps in f to a process's clock, and changes its rate until undo is called.
	// If several faults set a rate, the newest applies. undo is not nil even if err is set.
	Clock(name string, f ClockFault) (undo func() error, err error)
}

// DiskFault describes how a disk misbehaves. The zero value is a healthy disk.
type DiskFault struct {
	// Full fails writes that grow a file. Copies also fails overwrites, as a full copy-on-write
	// file system does.
	Full, Copies bool
	// BadSyncs fails every sync and BadWrites every write. BadReads fails every read of a file
	// whose name matches the pattern Files; an empty pattern matches all files.
	BadSyncs, BadWrites, BadReads bool
	Files                         string
	// Sync is how long each sync takes.
	Sync time.Duration
}

// ClockFault describes how a process's clock misbehaves.
type ClockFault struct {
	// RatePPM is the rate error in parts per million. A negative value slows the clock.
	RatePPM int64
	// Step is how far the monotonic clock jumps forward. Wall is how far the wall clock jumps, in
	// either direction.
	Step, Wall time.Duration
	// ResetWall undoes all earlier jumps of the wall clock.
	ResetWall bool
}

// ClientsHost is the host from which the clients in the test's own process connect.
const ClientsHost = "clients"

// DNSHost is the host of the name server, if the world has one.
const DNSHost = "dns"

// Proxied is a [World] that supports the fault [RestartProxy].
type Proxied interface {
	// RestartProxy closes all connections between the servers, and refuses new ones for duration d.
	RestartProxy(d time.Duration) error
}

// Overloader is a [World] that supports the fault [Overload].
type Overloader interface {
	// Overload floods the cluster with placements for duration d. It returns a summary and whether
	// the flood ran. It returns an error if the cluster did not shed the load without harm.
	Overload(ctx context.Context, d time.Duration) (what string, done bool, err error)
}
