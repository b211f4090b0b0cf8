package faultapp

import (
	"errors"
	"fmt"
	"slices"

	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// statementsMax limits the statements of a write, and those of a load, that get their own experiment.
const statementsMax = 8

// trace has the positions of the statements that an instance has sent for a key.
type trace []holdproxy.Position

// named returns how many of the statements name the key.
func (t trace) named() int {
	if len(t) == 0 {
		return 0
	}
	return t[len(t)-1].Named
}

// usualTrace returns the most frequent trace that is not empty, and the shortest of those. The others
// have a query from the background, or the statements of another identity, such as a payment's receiver.
func usualTrace(traces []trace) (usual trace) {
	most := 0
	for _, t := range traces {
		n := 0
		for _, other := range traces {
			if slices.Equal(t, other) {
				n++
			}
		}
		// Without the key, only repetition shows that the requests have caused the statements.
		credible := t.named() > 0 || (len(t) > 0 && 2*n > len(traces))
		better := n > most || (n == most && len(t) < len(usual))
		if credible && better {
			usual, most = t, n
		}
	}
	return usual
}

// traceOf returns the statements that an instance sends for some steps.
func (a *attempt) traceOf(k *key, sender *instance, steps func()) trace {
	begin := k.watch.Mark()
	k.watch.Follow()
	steps()
	// After the response, a statement without the key is more likely to come from the background.
	k.watch.Unfollow()
	a.awaitQuiet(k)
	return k.watch.Trace(sender.itself, begin)
}

// surveyWrite returns the statements of a write to a loaded key, or nil if none is visible.
func (a *attempt) surveyWrite() trace {
	var traces []trace
	stored := false
	for range a.cluster.instances {
		owner, k := a.ownedKey()
		for range 2 {
			traces = append(traces, a.traceOf(k, owner, func() { a.write(k, owner) }))
		}
		// If the database never sees a key, then it stores something else, such as sessions.
		stored = stored || k.isShort() || trace(k.watch.Trace(anyInstance, 0)).named() > 0
	}
	if !stored {
		return nil
	}
	return usualTrace(traces)
}

// takeoverTrace has a new owner's statements: those of its load, and then those of its first write.
type takeoverTrace struct {
	all  trace
	load int // how many of them load the key
}

// splitLoad finds the end of the load, given the statements of any later write.
func splitLoad(all, write trace) *takeoverTrace {
	namedInLoad := all.named() - write.named()
	load := len(all) - len(write)
	// The write's first statement with the key is a better landmark, because stray queries may follow it.
	inAll := slices.Index(all, holdproxy.Position{Named: namedInLoad + 1})
	inWrite := slices.Index(write, holdproxy.Position{Named: 1})
	if inAll >= 0 && inWrite >= 0 {
		load = inAll - inWrite
	}
	// Either is too small if each request starts with a statement of its own, such as SET.
	lastNamed := slices.Index(all, holdproxy.Position{Named: namedInLoad})
	return &takeoverTrace{all, max(load, lastNamed+1)}
}

// surveyTakeover moves a key around, once in a run. The control cannot do that: it must not move a key.
func (a *attempt) surveyTakeover() *takeoverTrace {
	if a.takeoverTrace != nil {
		return a.takeoverTrace
	}
	var traces []trace
	owner, k := a.ownedKey()
	for range a.cluster.instances {
		owner = owner.next
		traces = append(traces, a.traceOf(k, owner, func() {
			a.move(k, owner)
			a.write(k, owner) // a service may load at the first request
		}))
	}
	result := splitLoad(usualTrace(traces), a.writeTrace)
	if !a.failed() {
		a.takeoverTrace = result
	}
	return result
}

// statement is a statement of a write or a load.
type statement struct {
	number int // starts at 1
	at     holdproxy.Position
}

// choose returns the statements that get their own experiment. The last one may be the COMMIT.
func (a *attempt) choose(t trace, of string) (chosen []statement) {
	for i, at := range t {
		if number := i + 1; number < statementsMax || number == len(t) {
			chosen = append(chosen, statement{number, at})
		}
	}
	if len(t) > statementsMax {
		a.noteUntested(fmt.Sprintf("statements %d to %d of %s: use a route with at most %d statements",
			statementsMax, len(t)-1, of, statementsMax))
	}
	return chosen
}

// writeStatements returns the statements of a write, the last one first. Writes that are held together
// must start in that order, because a write that is held late has locks for which the others may wait.
func (a *attempt) writeStatements() []statement {
	if len(a.writeTrace) == 0 {
		a.noteUntested("a write in flight: " + a.explainNoStatements())
	}
	chosen := a.choose(a.writeTrace, "a write")
	slices.Reverse(chosen)
	return chosen
}

// loadStatements returns the statements with which a new owner loads a key.
func (a *attempt) loadStatements() []statement {
	t := a.surveyTakeover()
	if t.load == 0 {
		a.noteUntested("a load, because a new owner sent no more statements than any write does: " +
			"if the service keeps keys in memory, make it load them through {database}, without TLS")
	}
	return a.choose(t.all[:t.load], "a load")
}

// noteMissing records that a statement of the survey did not come when it was to be held.
func (a *attempt) noteMissing(s statement, of string) {
	a.noteUntested(fmt.Sprintf("statement %d of %s, which could not be held: "+
		"make each request send the same statements, and turn off background jobs", s.number, of))
}

var errNothingHeld = errors.New("a write did not send the statement that was to be held")

// explainNoStatements says why the control saw no statement, and what to change.
func (r *run) explainNoStatements() string {
	switch {
	case r.config.Database == "":
		return "set --database, and pass {database} to the service; SQLite and files need a database server in their place"
	case !r.cluster.database.Used():
		return "the service bypasses the proxy: make it connect to {database}"
	case r.cluster.database.Encrypted():
		return "the service uses TLS to the database: turn that off for the test, as with sslmode=disable"
	}
	return "a write sends no statement, or the database never sees the key or a value: " +
		"store each write before you acknowledge it, and turn off compression"
}
