package state

import (
	"fmt"
	"time"
)

// pythonJobTraps check the mistakes with jobs and messages that only Python allows.
var pythonJobTraps = []trap{
	{"jobs-of-other-class", anyPython, refusesToOpen("jobs-of-other-class", "TypeError: the job work .*async")},
	{"messages-async", anyPython, refusesToOpen("messages-async", "TypeError: .*must not be async")},
	{"messages-without-key", anyPython, refusesToOpen("messages-without-key", `TypeError: .*\(value, key, message\)`)},
	{"job-value-as-result", anyPython, withJobs(valueAsResult)},
	{"job-before-request", anyPython, withJobs(jobBeforeRequest)},
	{"key-parameters", anyPython, withJobs(keyParameters)},
	{"job-connections", threads, withJobs(rowsStall)},
	{"job-connections-lazy", psycopg2, firstConnectStalls},
}

func valueAsResult(d *timed) {
	token := d.schedule(options{})
	d.begin(token).end(step{"returnValue"}).wantFailure("TypeError: .*must return a change or None", true)
	d.wantRow([]string{token})
}

// The process may be gunicorn's master, so it only borrows the right to serve.
func jobBeforeRequest(d *timed) {
	d.insertKey("1", columnWith("", storedJob("0-a", "work", past)))
	d.begin("0-a").end(appendItem("a")).wantSuccess()
	d.deliver(adding("b", 5)).wantApplied(1)
	d.wantRow(nil, "a", "b")
	if got := d.agent.callsOf("serve"); len(got) != 1 || got[0].ForRequest {
		d.t.Fatalf("got the calls %+v, want one that is not for a request", got)
	}
}

// Only a change with two required parameters gets the key. Each of these adds its own name.
func keyParameters(d *timed) {
	names := []any{"default", "method", "object", "partial", "keyword", "decorated"}
	for _, name := range names {
		d.start("changeWith", name).wantSuccess()
	}
	d.wantStored(names...)
}

func rowsStall(d *timed) { jobConnections(d, "SELECT epoch FROM {table} FOR UPDATE") }

func firstConnectStalls(s *session) {
	d := s.newTimed()
	d.open("jobs", lazy).wantSuccess()
	jobConnections(d, "LOCK TABLE {table}")
}

// Jobs that are due while the database stalls must not take all of its connections. A job whose
// function runs needs none, so all of them begin before the first one ends.
func jobConnections(d *timed, stall string) {
	const jobCount, connectionsMax = 40, 16
	for i := range jobCount {
		d.insertKey(fmt.Sprint(i), columnWith("", storedJob("0-a", "work", past)))
	}
	endStall := d.session.begin(stall)
	var runs []agentCall
	for i := range jobCount {
		key := *d
		key.session = d.of(fmt.Sprintf("%s/%d", d.kind, i))
		runs = append(runs, key.run("0-a"))
	}
	d.eventually("the jobs have too few connections", func() bool { return d.relays.Load() >= connectionsMax })
	time.Sleep(200 * time.Millisecond) // for any further ones
	endStall()

	var attempts []*attempt
	for _, run := range runs {
		attempts = append(attempts, d.awaitAttempt(run))
	}
	for _, a := range attempts {
		a.end(appendItem("a"))
	}
	for _, run := range runs {
		run.wantSuccess()
	}
	d.wantStored("a")
	if got := d.relays.Load(); got > connectionsMax { // idle ones stay open
		d.t.Fatalf("got %d connections, want at most %d", got, connectionsMax)
	}
}
