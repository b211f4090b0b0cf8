package runner

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// This file finds the job that kills its process, so that only this job's attempts are counted.
//
// Such a job reports nothing, so the runner stores [jobrow.Entry.Suspects] before it calls a handler. An outcome or a drain
// removes that field. A job that still has it was running when its process crashed, and is a suspect.
//
// A process restarts its suspects in rounds, and each job stores the size of its round in that field, plus one if
// there are other suspects. A crash tends to come soon after the culprit's start, so the search begins with the
// jobs that had started last: half of them, then a quarter, and so on. After about log2(n) crashes, the culprit is
// the only job of its round. All other suspects then start together, and the culprit runs alone after them. Only a
// crash during such a start counts as an attempt.
//
// A round does not wait for the jobs of the one before it to finish, but only for the end of their probation: the run
// time at which the crash had come. A job that has outlived it stores its earlier value again, so that a later crash
// does not add to its suspicion. So the search takes the same time, however long the healthy jobs run.

const (
	// allJobs is the value of Entry.Suspects for a start outside any round. It exceeds the size of each round.
	allJobs = 1_000_000
	// isolated is the largest value of Entry.Suspects with which a job must run alone.
	isolated = 2
	// gatherTime is how long the first suspect waits for the others, whose keys are activated one by one.
	gatherTime = time.Second
	// firstPatience is explained at suspect.patience.
	firstPatience = 30 * time.Second
)

// suspects decides when the suspects of a process start. The zero value is ready for use.
type suspects struct {
	mu          sync.Mutex
	waiting     []*suspect
	gathered    time.Time // when the first round may begin
	interrupted *suspect  // a job of the latest round that a crash has ended; nil if none is known
	running     int       // in all rounds
	onProbation int       // of those that are running
	began       time.Time // the latest round
	timer       *time.Timer
}

type suspect struct {
	all    *suspects
	before int   // Entry.Suspects at the crash
	lastAt int64 // Entry.At, which is the time of the interrupted start unless before is 1
	// probation is an upper bound of that start's run time. Nothing records the time of a crash, so it includes the
	// time until the job was loaded again.
	probation time.Duration

	isAdmitted  chan struct{}
	now         int  // Entry.Suspects for this start; zero while the job waits
	hasOutlived bool // its probation
}

// patience returns how long a suspect waits for an earlier round, whose jobs and probation may take hours. One crash,
// such as a machine's, says little about a job. But without the wait, a job may be blamed for a crash that is not its
// own.
func (s *suspect) patience() time.Duration {
	switch s.before {
	case allJobs:
		return firstPatience
	case 1:
		return jobBackoffMax
	}
	return stuckWait
}

// await waits for the round of a job, or until ctx is done. The caller must call leave when the attempt has ended,
// even after an error.
func (s *suspects) await(ctx context.Context, e jobrow.Entry) (*suspect, error) {
	job := &suspect{
		all: s, before: e.Suspects, lastAt: e.At, probation: time.Since(time.UnixMilli(e.At)),
		isAdmitted: make(chan struct{}),
	}
	s.change(func() {
		if len(s.waiting) == 0 {
			s.gathered, s.interrupted = time.Now().Add(gatherTime), nil
		}
		wasInRound := job.before < allJobs
		if wasInRound && (s.interrupted == nil || job.lastAt > s.interrupted.lastAt) {
			s.interrupted = job
		}
		// The isolated suspects come last, so that they cannot interrupt the others.
		i, _ := slices.BinarySearchFunc(s.waiting, job.before, func(other *suspect, before int) int {
			return cmp.Compare(before, other.before)
		})
		s.waiting = slices.Insert(s.waiting, i, job)
	})
	select {
	case <-job.isAdmitted:
		return job, nil
	case <-ctx.Done():
		return job, context.Cause(ctx)
	}
}

// endProbation lets the next round begin beside the job.
func (s *suspect) endProbation() {
	s.all.change(func() {
		s.hasOutlived = true
		s.all.onProbation--
	})
}

func (s *suspect) leave() {
	all := s.all
	all.change(func() {
		if s.now == 0 {
			all.waiting = slices.DeleteFunc(all.waiting, func(other *suspect) bool { return other == s })
			return
		}
		all.running--
		if !s.hasOutlived {
			all.onProbation--
		}
	})
}

// change calls f with the mutex held. It then begins the next round, or sets the timer for it.
func (s *suspects) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	if s.timer != nil {
		s.timer.Stop()
	}
	for len(s.waiting) > 0 {
		next, wait := s.waiting[0], time.Until(s.gathered)
		// If all others have outlived their probation, the last suspect is the likely culprit, and would abort them.
		needsToBeAlone := next.before <= isolated || len(s.waiting) == 1
		if s.onProbation > 0 || (needsToBeAlone && s.running > 0) {
			wait = max(wait, time.Until(s.began.Add(next.patience())))
		}
		if wait > 0 {
			s.timer = time.AfterFunc(wait, func() { s.change(func() {}) })
			return
		}
		s.beginRound()
	}
}

// beginRound admits the next suspects.
func (s *suspects) beginRound() {
	round := s.nextRound()
	now := len(round)
	if hasOthers := s.running+len(s.waiting) > len(round); hasOthers && round[0].before > isolated {
		now++
	}
	for _, job := range round {
		job.now = min(now, job.before)
		close(job.isAdmitted)
	}
	s.running += len(round)
	s.onProbation += len(round)
	s.began = time.Now()
	s.waiting = slices.DeleteFunc(s.waiting, func(job *suspect) bool { return job.now != 0 })
}

// nextRound chooses among the waiting suspects.
func (s *suspects) nextRound() []*suspect {
	if s.waiting[0].before <= isolated {
		return s.waiting[:1]
	}
	open := slices.DeleteFunc(slices.Clone(s.waiting), func(job *suspect) bool { return job.before <= isolated })
	if isExplained := s.interrupted != nil && s.interrupted.before <= isolated; isExplained {
		return open
	}
	slices.SortFunc(open, func(a, b *suspect) int { return cmp.Compare(b.lastAt, a.lastAt) })
	before := open[0].before
	alike := slices.DeleteFunc(open, func(job *suspect) bool { return job.before != before })
	// The usual crash has no culprit, as when a machine fails. So after one crash, the second round has all the rest.
	if isFirstRound := s.began.Before(s.gathered); before == allJobs && !isFirstRound {
		return alike
	}
	return alike[:min(len(alike)+1, before)/2]
}
