//go:build linux

package agent

import (
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/jobs"
)

var jobsState = link.Hello{Kind: "doc", Table: docState.Table, TableID: docState.TableID, HasJobs: true, Jobs: []string{"work"}}

// jobsDatabase has the headers that the fake States of all agents share. It records events such as
// "a1 result 42", and "a1 message 42 from doc/1".
type jobsDatabase struct {
	lab    *lab
	epochs sync.Map
	job    stateHandler // the user's function; may be nil

	mu      sync.Mutex
	headers map[string]jobs.Header
}

func (l *lab) newJobsDatabase() *jobsDatabase {
	return &jobsDatabase{lab: l, headers: map[string]jobs.Header{}}
}

func (d *jobsDatabase) newAgent(name string) *labAgent { return d.lab.newLinkAgent(name, &d.epochs) }

// open returns a State that serves, and has its agent's name.
func (d *jobsDatabase) open(a *labAgent) *fakeState {
	s := a.openState(a.name, jobsState, d.handle)
	s.want("", link.OpServe, forRequest)
	return s
}

// write changes a header and reports it, except for the removal of the job whose call that is.
func (d *jobsDatabase) write(s *fakeState, call link.Frame, change func(*jobs.Header)) (reply link.Frame) {
	d.mu.Lock()
	defer d.mu.Unlock()
	h := d.headers[call.Key]
	change(&h)
	d.headers[call.Key] = h
	if call.Op != link.OpRun {
		s.send(link.Frame{Op: link.OpStored, Key: call.Key, Epoch: call.Epoch, Report: &jobs.Report{IsWhole: true, Put: h.Entries}})
	}
	for _, e := range h.Entries {
		if reply.JobsAt == 0 || e.At < reply.JobsAt {
			reply.JobsAt = e.At
		}
	}
	return reply
}

// add stores a job or a message, as a request would.
func (d *jobsDatabase) add(s *fakeState, key link.Frame, e jobs.Entry, in time.Duration) {
	d.lab.Helper()
	e.Token, e.At = jobs.NewToken(key.Epoch), millisIn(in)
	if e.IsMessage() {
		e.Stamp = e.At
	}
	key.JobsAt = e.At
	s.want("", link.OpAlarm, key)
	d.write(s, key, func(h *jobs.Header) { h.Entries = append(slices.Clip(h.Entries), e) })
}

func (d *jobsDatabase) entries(key string) []jobs.Entry {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.headers[key].Entries
}

func (d *jobsDatabase) handle(s *fakeState, call link.Frame) (reply link.Frame) {
	switch call.Op {
	case link.OpDeadline, link.OpVisit:
		return d.write(s, call, func(*jobs.Header) {})
	case link.OpAmend:
		d.write(s, call, func(h *jobs.Header) { h.Amend(call.Amendments) })
	case link.OpReceive:
		d.write(s, call, func(h *jobs.Header) {
			reply.Ack = new(h.Receive(*call.Delivery, func(jobs.Entry) error {
				d.lab.record(s.name, "message", call.Key, "from", call.Delivery.From)
				return nil
			}))
		})
	case link.OpRun:
		if d.job != nil {
			reply = d.job(s, call)
		}
		if reply.Error == "" {
			d.write(s, call, func(h *jobs.Header) { h.Amend([]jobs.Amendment{{Token: call.Token, Remove: true}}) })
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

var work = jobs.Entry{Name: "work"}

func messageTo(receiver string) jobs.Entry { return jobs.Entry{Name: "note", To: receiver} }
