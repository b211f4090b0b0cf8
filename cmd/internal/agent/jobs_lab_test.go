//go:build linux

package agent

import (
	"sync"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork/jobrow"
)

var jobsState = link.Hello{Kind: "doc", Table: docState.Table, TableID: docState.TableID, HasJobs: true, Jobs: []string{"work"}}

// jobsDatabase has the headers that the fake States of all agents share. It records events such as
// "a1 result 42", and "a1 message 42 from doc/1".
type jobsDatabase struct {
	lab    *lab
	epochs sync.Map
	job    stateHandler // the user's function; may be nil

	mu      sync.Mutex
	headers map[string]jobrow.Header
}

func (l *lab) newJobsDatabase() *jobsDatabase {
	return &jobsDatabase{lab: l, headers: map[string]jobrow.Header{}}
}

func (d *jobsDatabase) newAgent(name string) *labAgent { return d.lab.newLinkAgent(name, &d.epochs) }

// open returns a State that serves, and has its agent's name.
func (d *jobsDatabase) open(a *labAgent) *fakeState {
	s := a.openState(a.name, jobsState, d.handle)
	s.want("", link.OpServe, forRequest)
	return s
}

// write changes a header and reports it, except for the removal of the job whose call that is.
func (d *jobsDatabase) write(s *fakeState, call link.Frame, change func(*jobrow.Header) *jobrow.Header) (reply link.Frame) {
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.headers[call.Key]
	h = *change(&h)
	d.headers[call.Key] = h
	if call.Op != link.OpRun {
		s.send(link.Frame{Op: link.OpStored, Key: call.Key, Epoch: call.Epoch, Report: &jobrow.Report{IsWhole: true, Put: h.Entries()}})
	}
	if h.HasEntries() {
		reply.JobsAt = h.EarliestMs()
	}
	return reply
}

// add stores a job or a message, as a request would.
func (d *jobsDatabase) add(s *fakeState, key link.Frame, e jobrow.Entry, in time.Duration) {
	d.lab.Helper()
	e.Token, e.At = jobrow.NewToken(key.Epoch), millisIn(in)
	if e.IsMessage() {
		e.Stamp = e.At
	}
	key.JobsAt = e.At
	s.want("", link.OpAlarm, key)
	d.write(s, key, func(h *jobrow.Header) *jobrow.Header { return h.With(e) })
}

func (d *jobsDatabase) entries(key string) []jobrow.Entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.headers[key]
	return h.Entries()
}

func (d *jobsDatabase) handle(s *fakeState, call link.Frame) (reply link.Frame) {
	switch call.Op {
	case link.OpDeadline, link.OpVisit:
		return d.write(s, call, func(h *jobrow.Header) *jobrow.Header { return h })
	case link.OpAmend:
		d.write(s, call, func(h *jobrow.Header) *jobrow.Header { return h.Amended(call.Amendments) })
	case link.OpReceive:
		d.write(s, call, func(h *jobrow.Header) *jobrow.Header {
			next, ack := h.Receive(*call.Delivery, func(h *jobrow.Header, _ jobrow.Entry) (*jobrow.Header, error) {
				d.lab.record(s.name, "message", call.Key, "from", call.Delivery.From)
				return h, nil
			})
			reply.Ack = &ack
			return next
		})
	case link.OpRun:
		if d.job != nil {
			reply = d.job(s, call)
		}
		if reply.Error == "" {
			d.write(s, call, func(h *jobrow.Header) *jobrow.Header {
				return h.Amended([]jobrow.Amendment{{Token: call.Token, Remove: true}})
			})
			d.lab.record(s.name, "result", call.Key)
		}
	}
	return reply
}

// jobTakes returns a job that needs some time on the State with a name, and none on the others.
func (l *lab) jobTakes(name string, d time.Duration) stateHandler {
	return func(s *fakeState, _ link.Frame) link.Frame {
		if s.name != name {
			return link.Frame{}
		}
		select {
		case <-time.After(d):
			return link.Frame{}
		case <-l.Context().Done():
			return link.Frame{Error: "the test has ended"}
		}
	}
}

var work = jobrow.Entry{Name: "work"}

func messageTo(receiver string) jobrow.Entry { return jobrow.Entry{Name: "note", To: receiver} }
