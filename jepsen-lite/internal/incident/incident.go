package incident

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// Kind is the cause of an incident.
type Kind string

// The kinds of incident.
const (
	// BadRelease makes each member exit some time after each start, whatever it hosts.
	BadRelease Kind = "bad-release"
	// OutOfMemory makes each member exit before it has loaded its share of the jobs.
	OutOfMemory Kind = "out-of-memory"
	// RollingKill kills and restarts one member after another.
	RollingKill Kind = "rolling-kill"
	// BrokenMember makes all jobs fail on one member. They must run on the others meanwhile.
	BrokenMember Kind = "broken-member"
	// DatabaseOutage makes all jobs fail on all members.
	DatabaseOutage Kind = "database-outage"
	// ColdStart starts all members together, with a database that serves few loads at a time.
	ColdStart Kind = "cold-start"
	// FatalIdentity adds a job that kills each member that loads it.
	FatalIdentity Kind = "fatal-identity"
	// SickProcess makes one member lose the database while its jobs keep running. Only its health
	// check can move them to the others; see [StartHealthCheck].
	SickProcess Kind = "sick-process"
)

// Kinds returns the kinds of incident that need no health check. The simulator's seeds take them in
// turn, so a longer list would change what a recorded seed stages.
func Kinds() []Kind {
	return []Kind{BadRelease, OutOfMemory, RollingKill, BrokenMember, DatabaseOutage, ColdStart, FatalIdentity}
}

// Symptom is what happens to a load on a member that cannot write to the database.
type Symptom string

// The symptoms.
const (
	LoadsFail    Symptom = "loads fail"
	LoadsHang    Symptom = "loads hang"
	LoadsSucceed Symptom = "loads succeed"
)

// Incident is one failure, with its rhythm.
type Incident struct {
	Kind Kind
	// Length is how long the cause lasts. A member that is down then still waits out Down. A
	// ColdStart ends when the members are back, and its Length includes the loading.
	Length time.Duration
	// Jobs is the number of jobs that are not at fault.
	Jobs int
	// Culprit adds a job that is at fault, and may stay blocked. In a FatalIdentity incident it
	// kills members. In the others, all its loads fail.
	Culprit bool
	// Reminders adds identities with alarms. The members must host [ReminderKind].
	Reminders bool

	// Up is how long a member lives after each start. If a load kills it, Up counts from that load.
	Up time.Duration
	// Down is the time from a member's death to its restart.
	Down time.Duration
	// Stagger is the time between the first deaths of two consecutive members.
	Stagger time.Duration
	// Jitter is the largest random addition to each Up and Down. Zero gives a fixed rhythm.
	Jitter time.Duration

	// Memory is how many loads a member survives in an OutOfMemory incident.
	Memory int
	// Symptom applies to BrokenMember, DatabaseOutage and SickProcess.
	Symptom Symptom
	// Load is how long the database takes for one load.
	Load time.Duration
}

const (
	// coldLoads is how many loads the database serves at a time after a cold start.
	coldLoads = 2
	// coldWorkMax limits the database's work after a cold start, and with it the number of jobs.
	coldWorkMax = 25 * time.Second
)

// Draw returns a random incident of the given kind and length. Its rhythm scales with ttl, the
// duration of a member's lease, because that delays each new placement after a death.
func Draw(r *rand.Rand, kind Kind, length, ttl time.Duration, members int) Incident {
	between := func(least, most time.Duration) time.Duration {
		return (least + time.Duration(r.Int64N(int64(most-least)))).Round(time.Millisecond)
	}
	x := Incident{
		Kind: kind, Length: length, Jobs: members * (4 + r.IntN(12)), Culprit: r.IntN(3) == 0,
		Down: between(ttl/10, ttl*3/2), Load: between(time.Millisecond, 100*time.Millisecond),
	}
	if r.IntN(3) == 0 {
		x.Jitter = between(0, ttl/2)
	}
	switch kind {
	case BadRelease:
		x.Up = between(ttl/5, ttl*6/5)
		x.Stagger = time.Duration(r.IntN(2)) * between(0, x.Up)
	case RollingKill:
		x.Stagger = x.Down + between(ttl/5, ttl)
		x.Up = time.Duration(members)*x.Stagger - x.Down
	case OutOfMemory:
		x.Up, x.Memory = between(0, ttl/4), x.Jobs/members*(4+r.IntN(5))/10
	case FatalIdentity:
		x.Up, x.Culprit = time.Duration(r.IntN(2))*between(0, 2*ttl), true
	case BrokenMember, DatabaseOutage, SickProcess:
		x.Symptom = []Symptom{LoadsFail, LoadsHang, LoadsSucceed}[r.IntN(3)]
	case ColdStart:
		x.Down, x.Load = between(ttl*3/2, 2*ttl), between(150*time.Millisecond, 250*time.Millisecond)
		x.Jobs = int(min(length/2, coldWorkMax) * coldLoads / x.Load)
		x.Length = x.Down + x.loading()
	}
	return x
}

// hitsOneMember reports whether one member loses the database, and the others do not.
func (x Incident) hitsOneMember() bool { return x.Kind == BrokenMember || x.Kind == SickProcess }

// loading returns how long the database needs to load all jobs once.
func (x Incident) loading() time.Duration {
	if x.Kind == ColdStart {
		return x.Load * time.Duration((x.Jobs+coldLoads-1)/coldLoads)
	}
	return x.Load
}

// String describes the incident in one line.
func (x Incident) String() string {
	s := fmt.Sprintf("%s with %d jobs that load for %v", x.Kind, x.Jobs, x.Load)
	if x.Culprit {
		s += ", and a culprit"
	}
	switch x.Kind {
	case BrokenMember, DatabaseOutage, SickProcess:
		return fmt.Sprintf("%s: writes fail, %s", s, x.Symptom)
	case OutOfMemory:
		s += fmt.Sprintf(", and room for %d on a member", x.Memory)
	}
	return fmt.Sprintf("%s: up %v, down %v, stagger %v, jitter %v", s, x.Up, x.Down, x.Stagger, x.Jitter)
}
