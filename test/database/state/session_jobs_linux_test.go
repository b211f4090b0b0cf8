package state

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/proctest"
)

// This file lets a row play the runner of jobs and messages, and the job "work".

// step is a part of a change: the name of a function in subject/jobs.js, and its arguments.
type step []any

func appendItem(item any) step  { return step{"add", item} }
func cancelJob(id any) step     { return step{"cancel", id} }
func schedule(o options) step   { return step{"schedule", "work", o} }
func scheduleID(id string) step { return schedule(options{"id": id}) }

// sendScript sends the message "do", whose arguments are the receiver's change.
func sendScript(kind, key string, script ...step) step {
	return step{"send", kind, key, "do", append([]step{}, script...)}
}

var (
	deleteKey       = step{"delete"}
	throwError      = step{"throw"}
	throwStateError = step{"throwStateError"}
)

const soldOut = ".*sold out"

// withJobs gives a row an open State with the jobs "work" and "do", and the messages "do" and "sign".
func withJobs(check func(*timed)) func(*session) { return withLink("jobs", check) }

func (s *session) change(script ...step) *call { return s.start("change", script) }

// schedule stores a job, and returns its token.
func (d *timed) schedule(o options) string {
	d.t.Helper()
	d.change(schedule(o)).wantSuccess()
	entries := d.header().Entries
	if len(entries) == 0 {
		d.t.Fatalf("the row %q has no job", d.stored().value.String)
	}
	return entries[len(entries)-1].Token
}

// rowHeader is the JSON of a header. Unlike jobrow.ParseHeader, the tests decode it strictly.
type rowHeader struct {
	Entries         []jobrow.Entry `json:"jobs"`
	DeliveryRecords []string       `json:"receipts"`
	Floor           int64          `json:"floor"`
}

func (h rowHeader) isEmpty() bool {
	return len(h.Entries) == 0 && len(h.DeliveryRecords) == 0 && h.Floor == 0
}

// splitRow returns the stored header, and the rest of the column.
func (s *session) splitRow() (h rowHeader, rest string) {
	s.t.Helper()
	h, rest, err := parseColumn(s.stored().value.String)
	if err != nil {
		s.t.Fatal(err)
	}
	return h, rest
}

func parseColumn(column string) (h rowHeader, rest string, err error) {
	if !strings.HasPrefix(column, "j") {
		return h, column, nil
	}
	line, rest, _ := strings.Cut(column[1:], "\n")
	decoder := json.NewDecoder(strings.NewReader(line))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&h); err != nil || h.isEmpty() {
		return h, rest, fmt.Errorf("got the header %.200s (%v), want a valid one with some content", line, err)
	}
	return h, rest, nil
}

func (s *session) header() rowHeader {
	s.t.Helper()
	h, _ := s.splitRow()
	return h
}

// wantRow checks the tokens of the stored entries, and the items of the stored value.
func (s *session) wantRow(tokens []string, items ...any) {
	s.t.Helper()
	h, rest := s.splitRow()
	if got := tokensOf(h.Entries); !slices.Equal(got, tokens) {
		s.t.Fatalf("got the entries %q, want %q", got, tokens)
	}
	wantJSON(s.t, "the stored value", []byte(cmp.Or(rest, `{"items":[]}`)), cartOf(items))
}

func (s *session) wantEqual(what string, got, want any) {
	s.t.Helper()
	wantJSON(s.t, what, toJSON(got), want)
}

func tokensOf(entries []jobrow.Entry) (tokens []string) {
	for _, e := range entries {
		tokens = append(tokens, e.Token)
	}
	return tokens
}

func toJSON(value any) json.RawMessage {
	text, _ := json.Marshal(value) // the rows pass only what JSON can hold
	return text
}

// columnWith returns a column with entries, as another release would store it.
func columnWith(rest string, entries ...jobrow.Entry) string {
	return fmt.Sprintf("j%s\n%s", toJSON(rowHeader{Entries: entries, DeliveryRecords: []string{}}), rest)
}

// storedJob returns a job of an earlier owner. at is in Unix seconds.
func storedJob(token, name string, at int64) jobrow.Entry {
	return jobrow.Entry{Token: token, Name: name, At: at * 1000}
}

// agentCall is a call of the agent, whose value is the whole reply.
type agentCall struct{ *hook }

func (d *timed) request(f frame) agentCall {
	d.t.Helper()
	return agentCall{d.callStateWith(f, func(reply frame) any { return reply })}
}

// reply waits for the reply, which may be a failure.
func (r agentCall) reply() (f frame) {
	r.t.Helper()
	result := r.wait()
	if json.Unmarshal(result.Value, &f) != nil {
		r.t.Fatalf("%s: %s", r.action, result.Error)
	}
	return f
}

func (r agentCall) wantFailure(pattern string, isHandlerError bool) {
	r.t.Helper()
	var f frame
	_ = json.Unmarshal(r.wantError(pattern).Value, &f) // a closed link is no handler's error
	if f.IsHandlerError != isHandlerError {
		r.t.Fatalf("%s: got the error %q, whose isHandlerError is not %v", r.action, f.Error, isHandlerError)
	}
}

func (d *timed) run(token string) agentCall {
	d.t.Helper()
	return d.request(frame{Op: "run", Token: token, Attempt: 1})
}

// runWithoutHandler checks that a run succeeds without an attempt.
func (d *timed) runWithoutHandler(token string) {
	d.t.Helper()
	r := d.run(token)
	d.eventually("the run has no reply", func() bool {
		hasEnded := len(r.result) > 0
		d.do("countAttempts").wantValue(*d.attempts)
		return hasEnded
	})
	r.wantSuccess()
}

func (d *timed) amend(amendments ...jobrow.Amendment) agentCall {
	d.t.Helper()
	return d.request(frame{Op: "amend", Amendments: amendments})
}

// attempt is a call of the job "work", which runs until the row ends it.
type attempt struct {
	agentCall
	session *session
	index   int
	job     json.RawMessage // what the handler has got
}

// begin runs a job, and returns while its handler runs.
func (d *timed) begin(token string) *attempt {
	d.t.Helper()
	return d.awaitAttempt(d.run(token))
}

func (d *timed) awaitAttempt(run agentCall) *attempt {
	d.t.Helper()
	a := &attempt{agentCall: run, session: d.session, index: *d.attempts}
	select {
	case r := <-run.result:
		d.t.Fatalf("the run has ended with %s%s, want a call of the job", r.Value, r.Error)
	case r := <-d.do("awaitAttempt").result:
		a.job = r.Value
	case <-time.After(proctest.Timeout):
		d.t.Fatal("timed out waiting for the job")
	}
	*d.attempts++
	return a
}

func (a *attempt) do(action string, script ...step) *call {
	return a.session.start(action, map[string]any{"index": a.index, "script": script})
}

func (a *attempt) update(script ...step) *call { return a.do("updateInAttempt", script...) }

// end lets the handler return a change, or nothing.
func (a *attempt) end(script ...step) agentCall {
	a.t.Helper()
	a.do("endAttempt", script...).wantSuccess()
	return a.agentCall
}

// throw lets the handler itself make a step that throws.
func (a *attempt) throw(s step) agentCall {
	a.t.Helper()
	return a.end(step{"inHandler", s})
}

// abort stops the run, and returns once the handler could have seen that.
func (a *attempt) abort() {
	a.t.Helper()
	a.stop()
	a.do("awaitAbort").wantSuccess()
}

// sender is the sender of the rows' deliveries.
const sender = "shop/a/é"

// message returns the message "do" with the receiver's change.
func message(token string, stamp int64, script ...step) jobrow.Entry {
	return jobrow.Entry{Token: token, Name: "do", At: stamp, Stamp: stamp, Args: toJSON(append([]step{}, script...))}
}

// adding returns a message that appends its own token.
func adding(token string, stamp int64) jobrow.Entry { return message(token, stamp, appendItem(token)) }

func (d *timed) deliver(messages ...jobrow.Entry) agentCall {
	d.t.Helper()
	return d.post(jobrow.Delivery{Messages: messages})
}

func (d *timed) forget(messages ...jobrow.Entry) {
	d.t.Helper()
	d.post(jobrow.Delivery{IsForget: true, Messages: messages}).wantApplied(len(messages))
}

func (d *timed) post(delivery jobrow.Delivery) agentCall {
	d.t.Helper()
	delivery.From, delivery.To = sender, d.kind+"/"+d.key()
	for i := range delivery.Messages {
		delivery.Messages[i].To = delivery.To
	}
	return d.request(frame{Op: "receive", Delivery: &delivery})
}

func (r agentCall) ack() jobrow.Ack {
	r.t.Helper()
	var reply struct{ Ack jobrow.Ack }
	r.decode(&reply)
	return reply.Ack
}

func (r agentCall) wantAck(want jobrow.Ack) {
	r.t.Helper()
	got := r.ack()
	if got.Commit = want.Commit; got != want { // see reportsCommits
		r.t.Fatalf("got the ack %+v, want %+v", got, want)
	}
}

func (r agentCall) wantApplied(n int) {
	r.t.Helper()
	r.wantAck(jobrow.Ack{Applied: n})
}

// wantStopAt checks that a delivery has failed after some messages.
func (r agentCall) wantStopAt(applied int, failure string, isHandlerError bool) {
	r.t.Helper()
	got := r.ack()
	if got.Applied != applied || !strings.Contains(got.Failure, failure) || got.IsHandlerError != isHandlerError {
		r.t.Fatalf("got the ack %+v, want %d applied, the failure %q and IsHandlerError %v", got, applied, failure, isHandlerError)
	}
}

// reports returns the reports for the session's key and epoch that the agent has got so far.
func (d *timed) reports() (reports []jobrow.Report) {
	for _, f := range d.agent.callsOf("stored") {
		if f.Key == d.key() && f.Epoch == d.epoch && f.Report != nil {
			reports = append(reports, *f.Report)
		}
	}
	return reports
}

// awaitReports returns when the agent has the reports of the subject's calls that have ended.
func (d *timed) awaitReports() {
	d.t.Helper()
	d.callState("table").wantSuccess()
}

// wantKnown checks that the reports add up to the stored entries. finished has the jobs that their
// own results have removed.
func (d *timed) wantKnown(finished ...string) {
	d.t.Helper()
	known := map[string]jobrow.Entry{}
	for _, report := range d.reports() {
		if report.IsWhole {
			clear(known)
		}
		for _, e := range report.Put {
			known[e.Token] = e
		}
		for _, token := range report.Removed {
			if slices.Contains(finished, token) {
				d.t.Fatalf("a report has the removal of %s by its own result, which would abort it", token)
			}
			delete(known, token)
		}
	}
	for _, token := range finished {
		delete(known, token)
	}
	want := map[string]jobrow.Entry{}
	for _, e := range d.header().Entries {
		if !e.IsMessage() {
			e.Args, e.Error = nil, ""
		}
		want[e.Token] = e
	}
	d.wantEqual("the entries that the agent knows", known, want)
}
