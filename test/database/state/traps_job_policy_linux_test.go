package state

import (
	"slices"
	"strings"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// jobPolicyTraps check a job's policy, the delay that it chooses, its token and its trace.
var jobPolicyTraps = []trap{
	{"job-policy-hello", all, withLink("jobs-policy", helloWithPolicy)},
	{"job-policy-never", all, withLink("jobs-policy-never", helloWithoutTimeout)},
	{"job-policy-invalid", all, refusesToOpen("jobs-policy-invalid", "TypeError: invalid timeout")},
	{"job-policy-in-memory", pg | psycopg2 | asyncpg, policyInMemory},
	{"job-retry-after", all, withJobs(choosesDelay)},
	{"job-update-reported", all, withJobs(reportsUpdate)},
	{"job-token", all, withJobs(scheduleReturnsToken)},
	{"job-schedule-chain", all, withJobs(scheduleContinuesChain)},
	{"job-trace", all, withJobs(continuesTrace)},
}

var retryInAMinute = step{"retryAfter", 60}

func helloWithPolicy(d *timed) {
	d.wantEqual("the policies", d.link().Policies, map[string]any{"hang": map[string]int{"timeoutMs": 50, "maxRunning": 1}})
}

func helloWithoutTimeout(d *timed) {
	d.wantEqual("the policies", d.link().Policies, map[string]any{"hang": map[string]any{"hasNoTimeout": true, "maxRunning": 1}})
}

func policyInMemory(s *session) {
	const start = 1_000_000_000
	own := s.inOwnProcess()
	own.start("setClock", start).wantSuccess()
	d := own.newTimed()
	d.open("jobs-policy-in-memory", nil).wantSuccess()
	d.change(step{"schedule", "hang", options{"id": "a"}}, step{"schedule", "hang", options{"id": "b"}}).wantSuccess()
	d.do("runJobs").wantError("TimeoutError: .*within its timeout")
	d.do("mostHanging").wantValue(1)

	d.change(cancelJob("a"), cancelJob("b")).wantSuccess()
	d.change(step{"schedule", "do", options{"args": []step{retryInAMinute}}}).wantSuccess()
	d.do("runJobs").wantError("RetryAfter: ")
	d.start("setClock", start+59).wantSuccess()
	d.do("runJobs").wantSuccess()
	d.start("setClock", start+60).wantSuccess()
	d.do("runJobs").wantError("RetryAfter: ")
}

// The handler or its result chooses the delay.
func choosesDelay(d *timed) {
	token := d.schedule(options{})
	for _, script := range []step{{"inHandler", retryInAMinute}, retryInAMinute} {
		reply := d.begin(token).end(script).reply()
		if !reply.IsHandlerError || !strings.Contains(reply.Error, "status 429") {
			d.t.Fatalf("got the reply %+v, want the handler's error with its cause", reply)
		}
		d.wantEqual("the delay", reply.RetryAfterMs, 60_000)
	}
	d.wantEqual("the delay of another error", d.begin(token).throw(throwError).reply().RetryAfterMs, nil)
}

// Without the report, the agent would take a long job for one that hangs.
func reportsUpdate(d *timed) {
	token := d.schedule(options{})
	a := d.begin(token)
	a.update(appendItem("a")).wantItems("a")
	d.awaitReports()
	if !slices.ContainsFunc(d.reports(), func(r jobrow.Report) bool { return r.Updated == token }) {
		d.t.Fatalf("got the reports %+v, want one with the update of %s", d.reports(), token)
	}
	a.end().wantSuccess()
}

// A retry has the token of the failed job.
func scheduleReturnsToken(d *timed) {
	d.change(step{"keepToken"}).wantSuccess()
	token := d.onlyEntry().Token
	d.amend(jobrow.Amendment{Token: token, Tries: 1}).wantSuccess()
	d.change(step{"keepToken"}).wantItems(token, token)
}

// A lambda often joins its calls with "or". A result of schedule would skip the calls after it.
func scheduleContinuesChain(d *timed) {
	d.do("chainSchedules").wantSuccess()
	d.wantEqual("the number of jobs", len(d.header().Entries), 3)
}

func continuesTrace(d *timed) {
	spanOf := func(digit, flags string) string {
		return "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b" + digit + "-" + flags
	}
	wantSpans := func(want ...string) {
		d.t.Helper()
		var got []string
		for _, e := range d.header().Entries {
			got = append(got, e.TraceParent)
		}
		d.wantEqual("the stored spans", got, want)
	}
	ofRequest, ofAttempt, ofMessage := spanOf("1", "01"), spanOf("2", "01"), spanOf("3", "01")
	for _, header := range []string{spanOf("1", "00"), ofRequest + "0"} {
		d.headers = map[string]string{"traceparent": header}
		d.schedule(options{"id": "a"})
		wantSpans("")
	}
	d.headers = map[string]string{"traceparent": ofRequest}
	token := d.schedule(options{"id": "a"})
	wantSpans(ofRequest)
	d.awaitReports()
	d.wantKnown()

	a := d.awaitAttempt(d.request(frame{Op: "run", Token: token, Attempt: 1, TraceParent: ofAttempt}))
	a.do("spanOfAttempt").wantValue(ofAttempt)
	a.update(scheduleID("b")).wantSuccess()
	a.end(sendScript("wallet", "1")).wantSuccess()
	traced := message("1-a", 5, scheduleID("c"))
	traced.TraceParent = ofMessage
	d.deliver(traced).wantApplied(1)
	wantSpans(ofAttempt, ofAttempt, ofMessage)
}
