package faultapp

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/berth/berth/jepsen-lite/internal/appcheck"
	"github.com/berth/berth/jepsen-lite/internal/history"
)

const (
	// controlWrites exceeds the usual writes of an experiment to one key, so that a read which shows only
	// the newest values fails here, and not as a violation. A read that shows more is not judged.
	controlWrites = 20
	// idleTime is how long the proxy watches the idle service, to learn its pings and background queries.
	idleTime = 1200 * time.Millisecond
	// probesMax limits the tries of the first request, so that a broken service is reported quickly.
	probesMax = 5
	// holdTimeMax stays below the usual timeouts of the statements that are already held.
	holdTimeMax = 2 * time.Second
)

// control tests the user's description without any fault, and counts the statements of a write.
func control(a *attempt) string {
	a.sleep(idleTime)
	a.cluster.database.StopLearning()
	k := a.newKey()
	via := a.cluster.instances[0]
	a.probe(a.workload.write, k, via)
	a.probe(a.workload.read, k, via)
	var durations []time.Duration
	for range controlWrites {
		via = via.next
		begin := time.Now()
		a.write(k, via)
		durations = append(durations, time.Since(begin))
	}
	a.holdTime = holdTimeFor(durations)
	a.read(k)
	if f := a.check(); f != nil {
		r := a.send(a.workload.read, k, via)
		a.fail(fmt.Errorf("even without faults, %s does not show the writes%s: %s; its response has status %d and the body %q",
			a.workload.read.flag, explainPartialRead(r), f.Why, r.Status, a.excerpt(r.body)))
	}
	if !a.poll(reactionTime, func() bool { return a.ownerOf(k) != nil }) {
		a.fail(errors.New("the requests have placed no identity for {key}: berth must route their path by that key"))
	}
	a.writeTrace = a.surveyWrite()
	a.logFailures(a.keys)
	return "the writes were read back; each has " + english.Plural(len(a.writeTrace), "visible statement", "")
}

// holdTimeFor returns the time to hold a statement, given the durations of some writes. A round ends at
// the first statement that takes longer, so a fixed time would give a busy machine a takeover for each key.
func holdTimeFor(writes []time.Duration) time.Duration {
	// To hold a statement may take a move, two cordons, a new connection and a load.
	const writesPerHold = 20
	slices.Sort(writes)
	median := writes[len(writes)/2]
	return min(max(writesPerHold*median, raceTime), holdTimeMax)
}

// logFailures reports the requests for some keys that have failed without a fault.
func (a *attempt) logFailures(keys []*key) {
	var all []history.Request
	for _, k := range keys {
		all = append(all, k.failures()...)
	}
	if len(all) > 0 && !a.failed() {
		a.logf(a.name, "%s failed without a fault, as with several worker processes or a busy machine; the last was %s",
			english.Plural(len(all), "request", ""), appcheck.Describe(&all[len(all)-1]))
	}
}

// explainPartialRead names the likely cause if the control's read shows only some of the writes.
func explainPartialRead(r *response) string {
	const workers = "if the service has several worker processes, run one"
	switch {
	case r.Count != nil && *r.Count > 0:
		return " (" + workers + ")"
	case len(r.Seen) == 0:
		return ""
	case len(r.Seen) == 1:
		return " (if each write overwrites the value, give the test a route that appends or counts, through the same store; " + workers + ")"
	}
	return " (if it shows one page, raise the page size; " + workers + ")"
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
