package history

import (
	"cmp"
	"fmt"
)

// Hold records that a member or a lock holder considered itself the owner from From to To. The
// owner checks its ownership frequently, on the goroutine that acts. If two checks succeed, it was
// the owner for the whole time between them, even if its process was paused. Adjacent Holds with
// the same epoch form one interval.
type Hold struct {
	// Exactly one of Identity and Lock names what is held.
	Identity string `json:"identity,omitempty"`
	Lock     string `json:"lock,omitempty"`
	// Member is the owner: a member, or a client that holds a lock. Incarnation is set only for a
	// member.
	Member      string `json:"member"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Epoch is the fencing token. Mode is the lock mode.
	Epoch uint64 `json:"epoch"`
	Mode  string `json:"mode,omitempty"`
	From  int64  `json:"from"` // start of the interval, as in [Event.At]
	To    int64  `json:"to"`   // end of the interval
	// Ended reports whether the owner stopped holding by itself, as opposed to being killed. Why is
	// [Released], [Lost], or a human-readable cause.
	Ended bool   `json:"ended,omitempty"`
	Why   string `json:"why,omitempty"`
}

// The reasons for the end of a hold.
const (
	// Released means that the owner released it, voluntarily or on request.
	Released = "released"
	// Lost means that the lease was not renewed in time.
	Lost = "lost"
)

func (h *Hold) validate() error {
	switch {
	case (h.Identity == "") == (h.Lock == ""):
		return fmt.Errorf("a hold must name exactly one of identity and lock")
	case h.Epoch == 0:
		return fmt.Errorf("epoch is missing")
	case h.From < 0 || h.To < h.From:
		return fmt.Errorf("invalid hold interval from %d to %d", h.From, h.To)
	case h.Mode != "" && h.Mode != Exclusive && h.Mode != Shared && h.Mode != Semaphore:
		return fmt.Errorf("unknown lock mode %.40q", h.Mode)
	}
	return cmp.Or(checkRequired("member", h.Member), checkLengths("identity", h.Identity, "lock", h.Lock, "why", h.Why))
}

// Write is an attempted write to a fenced resource. Writes are recorded in the order in which the
// resource decided them.
type Write struct {
	// Resource is the identity or lock that guards the resource.
	Resource string `json:"resource"`
	// Writer is the caller and Token its fencing token. Accepted is the resource's decision.
	Writer   string `json:"writer"`
	Token    uint64 `json:"token"`
	Accepted bool   `json:"accepted"`
	// Value is the written value, if it is needed to identify the write later.
	Value string `json:"value,omitempty"`
}

func (w *Write) validate() error {
	return cmp.Or(checkRequired("resource", w.Resource), checkRequired("writer", w.Writer), checkLengths("value", w.Value))
}

// The types of watch messages.
const (
	// WatchOpen means that the watcher requested the events after Index.
	WatchOpen = "open"
	// WatchEvent is a change at Index.
	WatchEvent = "event"
	// WatchEntry is one record of a snapshot at Index: a placement or, if Type is block_added, an
	// entry of the block list.
	WatchEntry = "entry"
	// WatchMark means that all events up to Index have been sent.
	WatchMark = "mark"
	// WatchReset means that the stream restarts from a snapshot, whose entries follow.
	WatchReset = "reset"
	// WatchCompacted means that the server no longer retains Index. The stream ends.
	WatchCompacted = "compacted"
	// WatchClose means that the stream ended.
	WatchClose = "close"
)

// Watch is one message on a watch stream, or the opening or closing of the stream.
type Watch struct {
	// Stream is the stream's number within the history, starting at 1. It stays the same if the
	// watch resumes on another server.
	Stream uint64 `json:"stream"`
	What   string `json:"what"` // the type of the record, such as [WatchOpen]
	Server string `json:"server,omitempty"`
	// Generation and Index give the position in the log. Position orders the events within one
	// index.
	Generation uint64 `json:"generation,omitempty"`
	Index      uint64 `json:"index,omitempty"`
	Position   int    `json:"position,omitempty"`
	// Kind and Prefix are the filter of a WatchOpen. Empty matches everything.
	Kind   string `json:"kind,omitempty"`
	Prefix string `json:"prefix,omitempty"`
	// Type is the API's event type in lower case.
	Type        string `json:"type,omitempty"`
	Identity    string `json:"identity,omitempty"`
	Lock        string `json:"lock,omitempty"`
	Member      string `json:"member,omitempty"`
	Incarnation uint64 `json:"incarnation,omitempty"`
	Epoch       uint64 `json:"epoch,omitempty"`
	Session     uint64 `json:"session,omitempty"`
	// Request is the ID of the request that caused the event, if any. It distinguishes two events
	// for the same block that two requests caused in one log entry.
	Request string `json:"request,omitempty"`
	// Pinned indicates that the member has placed the identity on itself. Since format 13.
	Pinned bool `json:"pinned,omitempty"`
}

func (w *Watch) validate() error {
	switch w.What {
	case WatchOpen, WatchEvent, WatchEntry, WatchMark, WatchReset, WatchCompacted, WatchClose:
	default:
		return fmt.Errorf("unknown watch message type %.40q", w.What)
	}
	if w.Stream == 0 || w.Position < 0 {
		return fmt.Errorf("invalid stream %d or position %d", w.Stream, w.Position)
	}
	return checkLengths("server", w.Server, "kind", w.Kind, "prefix", w.Prefix, "type", w.Type,
		"identity", w.Identity, "lock", w.Lock, "member", w.Member, "request", w.Request)
}

// Server is the status that a server reports.
type Server struct {
	Name string `json:"name"`
	// Role is leader, follower, nonvoter or forming. Leader is the leader that this server knows.
	Role   string `json:"role"`
	Term   uint64 `json:"term,omitempty"`
	Leader string `json:"leader,omitempty"`
	// Applied and Barrier are the indexes of the server's published state.
	Applied uint64 `json:"applied,omitempty"`
	Barrier uint64 `json:"barrier,omitempty"`
	// LeaseUntil is the time at which the server's read lease expires, or zero if it has none.
	LeaseUntil int64 `json:"lease_until,omitempty"`
}

func (s *Server) validate() error {
	return cmp.Or(checkRequired("name", s.Name), checkRequired("role", s.Role), checkLengths("leader", s.Leader))
}

// Digest is the digest of a server's state at an index.
type Digest struct {
	Server string `json:"server"`
	Index  uint64 `json:"index"`
	Digest string `json:"digest"`
	// Recomputed reports whether the digest was computed from the full state, not maintained
	// incrementally.
	Recomputed bool `json:"recomputed,omitempty"`
	// Final marks the final reads, which run after all faults have healed.
	Final bool `json:"final,omitempty"`
}

func (d *Digest) validate() error {
	return cmp.Or(checkRequired("server", d.Server), checkRequired("digest", d.Digest))
}

// Fault is the start or the end of an injected fault.
type Fault struct {
	// Fault is the fault's number within the history, starting at 1.
	Fault uint64 `json:"fault"`
	// Kind is the type of fault and Targets lists what it affects. Detail describes its parameters
	// for a human reader.
	Kind    string   `json:"kind"`
	Targets []string `json:"targets,omitempty"`
	Detail  string   `json:"detail,omitempty"`
	// Ends is true for the end of the fault and false for its start. Took is the time in
	// nanoseconds that starting or ending it took; the event is recorded afterwards.
	Ends bool  `json:"ends,omitempty"`
	Took int64 `json:"took_ns,omitempty"`
	// Orderly marks a fault that must not stall any client: processes shut down gracefully, and a
	// majority of the servers stays healthy. Since format 6.
	Orderly bool `json:"orderly,omitempty"`
	// Undone, on the end event, reports that the fault could not be injected. Detail gives the
	// reason. Since format 8.
	Undone bool `json:"undone,omitempty"`
	// Elections, if set, limits the elections from the start of this fault to the start of the next.
	// Since format 10.
	Elections *uint64 `json:"elections,omitempty"`
	// Name is the entry of [Run.Faults] that this fault injects. It is empty in the simulator, and if
	// a fault for the leader hit another server. Since format 11.
	Name string `json:"name,omitempty"`
}

func (f *Fault) validate() error {
	if f.Fault == 0 {
		return fmt.Errorf("fault number is missing")
	}
	return cmp.Or(checkRequired("kind", f.Kind), checkList("targets", f.Targets), checkLengths("detail", f.Detail, "name", f.Name))
}

// The lifecycle events of a process.
const (
	ProcessStart = "start" // started
	ProcessReady = "ready" // ready to take part
	ProcessStop  = "stop"  // SIGSTOP
	ProcessGoOn  = "go-on" // SIGCONT
	ProcessKill  = "kill"  // SIGKILL was sent
	ProcessExit  = "exit"  // exited and was reaped
	ProcessCrash = "crash" // exited with a panic, a data race, or an unexpected error
	// ProcessRemoved means that a server was permanently removed from the cluster.
	ProcessRemoved = "removed"
)

// Process is a lifecycle event of a process.
type Process struct {
	Name string `json:"name"`
	// Kind is server, member, agent, reaper or client, or restored for the server of a restored cluster.
	Kind string `json:"kind"`
	What string `json:"what"`
	PID  int    `json:"pid,omitempty"`
	// Status describes how the process exited, or the clock that it started with. It is
	// informational.
	Status string `json:"status,omitempty"`
}

func (p *Process) validate() error {
	switch p.What {
	case ProcessStart, ProcessReady, ProcessStop, ProcessGoOn, ProcessKill, ProcessExit, ProcessCrash, ProcessRemoved:
	default:
		return fmt.Errorf("unknown process event %.40q", p.What)
	}
	return cmp.Or(checkRequired("name", p.Name), checkRequired("kind", p.Kind), checkLengths("status", p.Status))
}
