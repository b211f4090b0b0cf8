package faultapp

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/berth/berth/internal/faulttable"
	"github.com/berth/berth/jepsen-lite/internal/holdproxy"
)

// statementsMax limits the statements of a phase that get their own experiment.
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

// samples has the traces of one step, for several keys.
type samples struct {
	clean []trace
	// failed has those with a request that has failed. Its retry and a reload would look like part of the step.
	failed []trace
}

// usual takes the failed samples only if there are no others, as for a service that always rejects a
// request during its load.
func (s *samples) usual() trace {
	if len(s.clean) == 0 {
		return usualTrace(s.failed)
	}
	return usualTrace(s.clean)
}

// sample adds the statements that an instance sends for some steps.
func (a *attempt) sample(s *samples, k *key, sender *instance, steps func()) {
	begin, failures := k.watch.Mark(), len(k.failures())
	k.watch.Follow()
	steps()
	// After the response, a statement without the key is more likely to come from the background.
	k.watch.Unfollow()
	a.awaitQuiet(k)
	t := k.watch.Trace(sender.itself, begin)
	if len(k.failures()) > failures {
		s.failed = append(s.failed, t)
	} else {
		s.clean = append(s.clean, t)
	}
}

// surveyWrite returns the statements of a write to a loaded key, or nil if none is visible.
func (a *attempt) surveyWrite() trace {
	var writes samples
	stored := false
	for range a.cluster.instances {
		owner, k := a.ownedKey()
		for range 2 {
			a.sample(&writes, k, owner, func() { a.write(k, owner) })
		}
		// If the database never sees a key, then it stores something else, such as sessions.
		stored = stored || k.isShort() || k.isNumber() || trace(k.watch.Trace(anyInstance, 0)).named() > 0
	}
	if !stored {
		return nil
	}
	return writes.usual()
}

// ownerTrace has a new owner's statements: those of its load, and then those of its first write.
type ownerTrace struct {
	all  trace
	load int // how many of them load the key
}

// splitLoad finds the end of the load, given the statements of any later write.
func splitLoad(all, write trace) ownerTrace {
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
	return ownerTrace{all, max(load, lastNamed+1)}
}

// life has the statements that a service sends in the life of a key.
type life struct {
	// traces has each phase but a later write, which the control has surveyed.
	traces             map[faulttable.Phase]trace
	creation, takeover ownerTrace
	// loadsInRequest indicates that a new owner loads a key in its first request, and not before.
	loadsInRequest bool
	// lacksFirstLoad indicates that only a key which has moved was seen to load.
	lacksFirstLoad bool
}

// survey creates, reads and moves some keys, once in a run. The control cannot do that: it must not move a key.
func (a *attempt) survey() *life {
	if a.life != nil {
		return a.life
	}
	var creations, firstReads, reads, takeovers, returns samples
	var deactivations, activations []trace
	earlierKeys := len(a.keys)
	for range a.cluster.instances {
		var k *key
		owner := a.nextOwner()
		sampleRead := func(s *samples, k *key) {
			a.sample(s, k, owner, func() { a.send(a.workload.read, k, owner) })
		}
		a.placeOnlyAt(owner, func() {
			k = a.newKey()
			a.sample(&creations, k, owner, func() { a.writeAsOwner(k, owner) })
			if a.workload.hasRead() {
				sampleRead(&firstReads, a.newKey())
			}
		})
		if a.workload.hasRead() {
			sampleRead(&reads, k)
		}
		begin := k.watch.Mark()
		a.sample(&takeovers, k, owner.next, func() {
			a.move(k, owner.next)
			deactivations = append(deactivations, k.watch.Trace(owner.itself, begin))
			activations = append(activations, k.watch.Trace(owner.next.itself, begin))
			a.write(k, owner.next)
		})
		if a.workload.hasRead() {
			a.move(k, owner)
			sampleRead(&returns, k)
		}
	}
	a.logFailures(a.keys[earlierKeys:])

	firstLoadMax := math.MaxInt
	if first := firstReads.usual(); len(first) > 0 {
		firstLoadMax = len(first) - len(reads.usual())
	}
	l := newLife(creations.usual(), takeovers.usual(), a.writeTrace, firstLoadMax)
	l.traces[faulttable.Read], l.traces[faulttable.Deactivation] = reads.usual(), usualTrace(deactivations)
	l.loadsInRequest = !startsLoad(usualTrace(activations), l.traces[faulttable.Load])
	if returned := splitLoad(returns.usual(), reads.usual()); l.loadsInRequest {
		l.traces[faulttable.ReadLoad] = returned.all[:returned.load]
	}
	if !a.failed() {
		a.life = l
	}
	return l
}

// startsLoad reports whether the statements that a new owner sends before its first request load the key.
// A slow move may also collect queries from the background, but those do not name the key.
func startsLoad(activation, load trace) bool {
	if load.named() > 0 {
		return activation.named() > 0
	}
	return len(activation) > 0
}

// newLife splits the traces into phases. A first write may have more statements than a later one, such as
// an INSERT, so a new key's load is limited to what its first read has sent.
func newLife(creation, takeover, write trace, firstLoadMax int) *life {
	l := &life{creation: splitLoad(creation, write), takeover: splitLoad(takeover, write)}
	l.lacksFirstLoad = l.takeover.load > 0 && l.creation.load == 0
	l.creation.load = max(0, min(l.creation.load, firstLoadMax, len(creation)-1))
	l.traces = map[faulttable.Phase]trace{
		faulttable.Load:       takeover[:l.takeover.load],
		faulttable.FirstLoad:  creation[:l.creation.load],
		faulttable.FirstWrite: creation[l.creation.load:],
	}
	return l
}

// statement is a statement of a phase.
type statement struct {
	number int // starts at 1
	at     holdproxy.Position
}

// choose returns the statements that get their own cells. The last one may be the COMMIT.
func (a *attempt) choose(t trace, of faulttable.Phase) (chosen []statement) {
	for i, at := range t {
		if number := i + 1; number < statementsMax || number == len(t) {
			chosen = append(chosen, statement{number, at})
		}
	}
	if len(t) > statementsMax {
		skipped := fmt.Sprintf("statements %d to %d", statementsMax, len(t)-1)
		if len(t) == statementsMax+1 {
			skipped = fmt.Sprint("statement ", statementsMax)
		}
		a.noteUntested(fmt.Sprintf("%s of %s, which has over %d: if each request sends SET statements to a new connection, "+
			"keep connections open, as with Django's CONN_MAX_AGE; or use a simpler route", skipped, of, statementsMax))
	}
	return chosen
}

// statementsOf returns the statements of a phase, the last one first. Statements that are held together
// must start in that order, because a write that is held late has locks for which the others may wait.
func (a *attempt) statementsOf(phase faulttable.Phase) []statement {
	t := a.writeTrace
	if phase != faulttable.Write {
		t = a.survey().traces[phase]
	}
	switch {
	case len(t) > 0:
	case phase == faulttable.Write:
		a.noteUntested("a write in flight: " + a.explainNoStatements())
	case phase == faulttable.FirstWrite:
		a.noteUntested("a key's first write, which sent no statement: make it store the key through {database}")
	case phase == faulttable.Load:
		a.noteNoLoad()
	case phase == faulttable.FirstLoad && a.survey().lacksFirstLoad:
		a.noteUntested("a new key's load, because a first write sent no more statements than any write does: " +
			"if the service can create a key in --write, do not create it in --prepare")
	}
	chosen := a.choose(t, phase)
	slices.Reverse(chosen)
	return chosen
}

func (a *attempt) noteNoLoad() {
	a.noteUntested("a load, because a new owner sent no more statements than any write does: " +
		"if the service keeps keys in memory, make it load them through {database}, without TLS")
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
	case r.cluster.database.MongoDB():
		return "the driver of a MongoDB replica set finds its real address, and leaves the proxy: " +
			"add directConnection=true to the URL, and turn off compression"
	}
	return "a write sends no statement, or the database never sees the key or a value: " +
		"store each write before you acknowledge it, and turn off compression"
}
