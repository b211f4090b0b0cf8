package report

import (
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/berth/berth/jepsen-lite/internal/check"
)

// checker is a row in the list of checkers.
type checker struct {
	check.Result
	Sentence string // what it checks, or why it had nothing to check
	Outcome  string // empty if it is idle
	Time     string
}

func newChecker(r check.Result) checker {
	d := descriptions[r.Checker]
	c := checker{Result: r, Sentence: d.checks, Time: r.Took.Round(10 * time.Microsecond).String()}
	switch r.Valid {
	case check.True:
		c.Outcome = humanize.Comma(int64(r.Looked)) + " checked"
	case check.False:
		c.Outcome = strings.TrimSuffix("Violated: "+r.Subject, ": ")
	case check.Unknown:
		c.Outcome = "Undecided: " + r.Why
	case check.Idle:
		c.Sentence = d.idle
	}
	return c
}

// description explains a checker to a reader who does not know its name.
type description struct {
	checks string // the rule that it checks
	idle   string // why a run has nothing for it; empty if every run requires it
}

// Reasons that several checkers share.
const (
	// These checkers skip other runs even if those have elections and lost leases, because a fault
	// that takes the majority away may cause any number of them.
	onlyAvailability = " only in the scenarios of availability, such as failovers, whose faults always leave a working majority."
	needsWholeLog    = "needs the whole committed log, which was compacted or not saved."
)

// descriptions has an entry for each of [check.Names].
var descriptions = map[string]description{
	"run":       {checks: "The run completed, and the test itself did not fail."},
	"processes": {checks: "No process crashed, and no resources leaked."},
	"answers":   {checks: "No response reports an internal error or an invalid request."},
	"faults":    {checks: "The faults that the run had to inject were injected, and put a guarantee at risk if they had to."},
	"order": {
		checks: "Judged by epochs, no response about an identity is older than one that came before its request.",
		idle:   "No client looked up or placed an identity.",
	},
	"linearizable": {
		checks: "The operations on each identity fit one sequence that respects real time.",
		idle:   "No client looked up or placed an identity.",
	},
	"owner": {
		checks: "No identity has two owners at the same time, and its epochs increase.",
		idle:   "No member activated an identity.",
	},
	"fence": {
		checks: "No resource accepted a write with a stale fencing token, and no token has two holders.",
		idle:   "No fencing token was issued or used.",
	},
	"updates": {
		checks: "No acknowledged update of a counter is lost.",
		idle:   "No member stored a counter.",
	},
	"passivation": {
		checks: "Members stop idle identities, but never one that must keep running.",
		idle:   "No member stopped an identity for being idle.",
	},
	"alarms": {
		checks: "Every alarm that an identity stored was handled.",
		idle:   "No identity set an alarm.",
	},
	"streams": {
		checks: "No activation replies to a message that was sent after its successor started.",
		idle:   "No client had a stream to an identity that changed its owner.",
	},
	"lock": {
		checks: "Conflicting holders of a lock never overlap, and its operations are linearizable.",
		idle:   "No client used a lock.",
	},
	"durable": {
		checks: "At the end, every server has each acknowledged placement, unless something ended it.",
		idle:   "The run did not read the placements at its end.",
	},
	"replicas": {checks: "All servers have the same state at the same log index."},
	"export": {
		checks: "A saved snapshot has every change that was acknowledged before it, and equals others at its log index.",
		idle:   "No client saved a snapshot.",
	},
	"restore": {
		checks: "A cluster that is restored from a snapshot has its state, and issues higher epochs.",
		idle:   "No cluster was restored from a snapshot.",
	},
	"terms": {checks: "No Raft term has two leaders."},
	"positions": {
		checks: "Each log index has one Raft term, and terms never decrease along the log.",
		idle:   "No response names a log index and its term.",
	},
	"watch": {
		checks: "A watch delivers the events that match its filter in order, each once, also after it resumes.",
		idle:   "No client watched events.",
	},
	"blocks": {
		checks: "A blocked member or identity gets no placement.",
		idle:   "No member or identity was blocked.",
	},
	"draining": {
		checks: "A draining or cordoned member gets no placement.",
		idle:   "No watch saw a member being drained or cordoned.",
	},
	"log": {
		checks: "Every response matches the committed log at its index.",
		idle:   "Comparing responses with the log " + needsWholeLog,
	},
	"requests": {
		checks: "A request is applied at most once, and never if it was rejected.",
		idle:   "Finding a request that was applied twice " + needsWholeLog,
	},
	"evictions": {
		checks: "An activation that was ordered before a remove, block or move never settles after it.",
		idle:   "No remove, block or move evicted an activation, or the whole log is not available to show one.",
	},
	"progress": {checks: "After the faults, everything works again in time, and graceful faults never stall changes for long."},
	"recovery": {
		checks: "After a failure of the application, every identity that is not at fault is served in time.",
		idle:   "The run staged no failure of the application, as the scenarios of incidents do.",
	},
	"leases": {
		checks: "No member that can reach a working majority loses its lease.",
		idle:   "Lost leases count" + onlyAvailability,
	},
	"elections": {
		checks: "A planned step costs at most one election, and a working leader is not replaced.",
		idle:   "This run may have any number of elections: they count" + onlyAvailability,
	},
	"sessions": {
		checks: "No caller that can reach a working majority loses a lock.",
		idle:   "Lost locks count" + onlyAvailability,
	},
	"calls": {
		checks: "For a caller that can reach a working majority, each type of call succeeds again in time.",
		idle:   "Outages of calls count" + onlyAvailability,
	},
}
