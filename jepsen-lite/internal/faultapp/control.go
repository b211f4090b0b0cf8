package faultapp

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
)

const (
	// controlWrites exceeds the writes of any experiment to one key, so that a read which shows only
	// the newest values fails here, and not as a violation.
	controlWrites = 20
	// statementsMax limits the statements of a write, and those of a load, that get their own experiment.
	statementsMax = 8
	// probesMax limits the tries of the first request, so that a broken service is reported quickly.
	probesMax = 5
)

// control tests the user's description without any fault, and counts the statements of a write.
func control(a *attempt) string {
	k := a.newKey()
	via := a.cluster.instances[0]
	a.probe(a.workload.write, k, via)
	a.probe(a.workload.read, k, via)
	for range controlWrites {
		via = via.next
		a.write(k, via)
	}
	a.read(k)
	if f := a.check(); f != nil {
		r := a.send(a.workload.read, k, via)
		a.fail(fmt.Errorf("even without faults, %s does not show the writes: %s; its response has status %d and the body %q",
			a.workload.read.flag, f.Why, r.Status, a.excerpt(r.body)))
	}
	if !a.poll(reactionTime, func() bool { return a.ownerOf(k) != nil }) {
		a.fail(errors.New("the requests have placed no identity for {key}: berth must route their path by that key"))
	}
	a.writeStatements = a.countWriteStatements()
	return "the writes were read back; each has " + english.Plural(a.writeStatements, "visible statement", "")
}

// probe makes the first request of a template, and names the likely cause if it fails.
func (a *attempt) probe(t *template, k *key, via *instance) {
	r := a.send(t, k, via)
	for tries := 1; tries < probesMax && (r.Status == 0 || r.Status >= 500); tries++ {
		a.sleep(quietTime << tries)
		r = a.send(t, k, via)
	}
	if r.usable {
		return
	}
	hint := "see the service's output"
	switch {
	case r.Status == http.StatusUnauthorized || r.Status == http.StatusForbidden:
		hint = "check the credentials in --header or --prepare"
	case r.Status == http.StatusNotFound:
		hint = "check the path, or create the key with --prepare"
	case r.Status >= 300 && r.Status < 500:
		hint = "check the method, the path and the body"
	case r.Status/100 == 2 && a.workload.count != nil:
		hint = "the response has no count: set --count or --read, or put {value} into --write"
	}
	a.fail(fmt.Errorf("%s fails even without faults: %s (%s)", t.flag, appcheck.Describe(&r.Request), hint))
}

// countWriteStatements returns how many statements an owner sends for a write, or zero if none is
// visible. It takes the fewest of any instance: the statements of another identity, such as the
// receiver of a payment, may have the key too.
func (a *attempt) countWriteStatements() (fewest int) {
	for range a.cluster.instances {
		owner, k := a.ownedKey()
		before := k.watch.Count(owner.itself)
		a.write(k, owner)
		a.awaitQuiet(k)
		if n := k.watch.Count(owner.itself) - before; n > 0 && (fewest == 0 || n < fewest) {
			fewest = n
		}
	}
	return fewest
}

// loadStatements returns the number of statements with which a new owner loads a key. The control
// cannot count them, because it must not move a key.
func (a *attempt) loadStatements() int {
	if a.knownLoadStatements > 0 {
		return a.knownLoadStatements
	}
	owner, k := a.ownedKey()
	a.move(k, owner.next)
	a.write(k, owner.next) // a service may load at the first request
	a.awaitQuiet(k)
	n := min(max(k.watch.Count(owner.next.itself)-a.writeStatements, 1), statementsMax)
	if !a.failed() {
		a.knownLoadStatements = n
	}
	return n
}

// explainNoStatements says why the control saw no statement, and what to change.
func (r *run) explainNoStatements() error {
	why := "no statement of a write has the key or the value as text: store each write before you acknowledge it, " +
		"turn off compression, and prefer a set to a counter"
	switch {
	case r.config.Database == "":
		why = "set --database, and pass {database} to the service; SQLite and files need a database server in their place"
	case !r.cluster.database.Used():
		why = "the service bypasses the proxy: make it connect to {database}"
	case r.cluster.database.Encrypted():
		why = "the service uses TLS to the database: turn that off for the test, as with sslmode=disable"
	}
	return errors.New("no write could be delayed: " + why)
}
