package jobs

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// This file finds the job that kills its process, so that only this job's attempts are counted.
//
// Such a job reports nothing, so the runner stores [Entry.Suspects] before it calls a handler. An outcome or a drain
// removes that field. A job that still has it was running when its process crashed, and is a suspect.
//
// A process restarts its suspects in rounds, and each job stores the size of its round in that field. A round has
// half of the suspects, and the next follows when it has finished. After another crash, the jobs of that round are
// halved again. So after about log2(n) crashes, the culprit is the only running suspect. Only a crash during such a
// start counts as an attempt.

const (
	// allJobs is the value of Entry.Suspects for a start outside any round. It exceeds the size of each round.
	allJobs = 1_000_000
	// gatherTime is how long the first suspect waits for the others, whose keys are activated one by one.
	gatherTime = time.Second
	// firstPatience is explained at suspect.patience.
	firstPatience = 30 * time.Second
)

// suspects decides when the suspects of a process start. The zero value is ready for use.
type suspects struct {
	mu       sync.Mutex
	waiting  []*suspect
	gathered time.Time // when the first round may begin
	running  int       // in all rounds
	began    time.Time // the latest round
	timer    *time.Timer
}

type suspect struct {
	before     int // Entry.Suspects at the crash
	now        int // Entry.Suspects for this start; zero while the job waits
	isAdmitted chan struct{}
}

// patience returns how long a suspect waits for an earlier round, whose jobs may run for hours. One crash, such as a
// machine's, says little about a job. But if rounds overlap, a job may be blamed for a crash that is not its own.
func (s *suspect) patience() time.Duration {
	switch s.before {
	case allJobs:
		return firstPatience
	case 1:
		return jobBackoffMax
	}
	return stuckWait
}

// await waits for the round of a job, or until ctx is done. It takes the job's stored Entry.Suspects, and returns the
// value for this start. The caller must call leave when the attempt has ended, even after an error.
func (s *suspects) await(ctx context.Context, before int) (now int, leave func(), _ error) {
	job := &suspect{before: before, isAdmitted: make(chan struct{})}
	s.change(func() {
		if len(s.waiting) == 0 {
			s.gathered = time.Now().Add(gatherTime)
		}
		// The most doubtful suspects come last, so that they cannot interrupt the others.
		i, _ := slices.BinarySearchFunc(s.waiting, before, func(other *suspect, before int) int { return cmp.Compare(before, other.before) })
		s.waiting = slices.Insert(s.waiting, i, job)
	})
	leave = func() {
		s.change(func() {
			if job.now == 0 {
				s.waiting = slices.DeleteFunc(s.waiting, func(other *suspect) bool { return other == job })
			} else {
				s.running--
			}
		})
	}
	select {
	case <-job.isAdmitted:
		return job.now, leave, nil
	case <-ctx.Done():
		return 0, leave, context.Cause(ctx)
	}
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
		wait := time.Until(s.gathered)
		if s.running > 0 {
			wait = max(wait, time.Until(s.began.Add(s.waiting[0].patience())))
		}
		if wait > 0 {
			s.timer = time.AfterFunc(wait, func() { s.change(func() {}) })
			return
		}
		s.beginRound()
	}
}

// beginRound admits some of the least doubtful suspects.
func (s *suspects) beginRound() {
	before := s.waiting[0].before
	var alike, undecided int
	for _, job := range s.waiting {
		if job.before == before {
			alike++
		}
		if job.before > 1 {
			undecided++
		}
	}
	// Of 13 suspects, 7 start. If they crash, the other 6 start together, and then 4 of the 7.
	half := (min(before, undecided) + 1) / 2
	size := max(min(alike, half), 1)
	// The shuffle keeps a job from always being the last.
	rand.Shuffle(alike, func(i, j int) { s.waiting[i], s.waiting[j] = s.waiting[j], s.waiting[i] })

	now := size
	if s.running > 0 && before > 1 { // beside an earlier round, no job is the only suspect
		now = max(size, 2)
	}
	for _, job := range s.waiting[:size] {
		job.now = now
		close(job.isAdmitted)
	}
	s.waiting = slices.Delete(s.waiting, 0, size)
	s.running += size
	s.began = time.Now()
}
