package state

import (
	"fmt"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/internal/testing/testseed"
)

// nodeTraps mainly check the library for Node.js. The scripts use the store in memory, and have their own checks.
var nodeTraps = []trap{
	{"same-as-json", pg, func(s *session) { s.runScript("values", fmt.Sprint(testseed.Get(s.t))) }},
	{"run-jobs-fake-timers", pg, func(s *session) { s.runScript("timers") }},
	{"job-mistakes", pg | psycopg2, func(s *session) { s.runScript("mistakes") }},
	{"job-read-sets-alarm", node, withJobs(readSetsJobAlarm)},
	{"job-canceled-is-no-failure", node, withJobs(canceledIsNoFailure)},
}

// After a restore, even a read gives the stored jobs their alarm.
func readSetsJobAlarm(d *timed) {
	d.insertKey("1", columnWith("", storedJob("0-a", "work", soon)))
	d.get().wantSuccess()
	d.wantAlarm(soon)
}

// The agent would log a failure, and count it in its metric.
func canceledIsNoFailure(d *timed) {
	a := d.begin(d.schedule(options{"id": "a"}))
	d.change(cancelJob("a")).wantSuccess()
	a.end(appendItem("lost")).wantSuccess()
}

func (s *session) runScript(name string, args ...string) {
	p := s.sources.script(proctest.New(s.t), s.driver, name, args...).Start()
	if status := p.Status(); status != 0 {
		s.t.Errorf("%s: got exit status %d, want 0: %s", name, status, p.Log())
	}
}
