package runner

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

// crashLab has jobs with the name "killer", which end their process after a time, and others, which succeed.
type crashLab struct {
	*world
	attempts map[string][]int // by token; guarded by the world's mutex
	crashes  int
}

func newCrashLab(w *world, timeToKill, jobTime time.Duration) *crashLab {
	l := &crashLab{world: w, attempts: map[string][]int{}}
	w.job = func(ctx context.Context, e jobrow.Entry, attempt int) error {
		w.locked(func() { l.attempts[e.Token] = append(l.attempts[e.Token], attempt) })
		if e.Name != "killer" {
			return takes(jobTime)(ctx, e, attempt)
		}
		if err := takes(timeToKill)(ctx, e, attempt); err != nil {
			return err
		}
		w.locked(func() { l.crashes++ })
		w.crash()
		<-ctx.Done()
		return ctx.Err()
	}
	go w.ringAlarms()
	return l
}

func (l *crashLab) lastAttempt(token string) (attempt int) {
	l.locked(func() { attempt = l.attempts[token][len(l.attempts[token])-1] })
	return attempt
}

func TestJob_CrashesBackOff(t *testing.T) {
	runWorld(t, func(w *world) {
		l := newCrashLab(w, time.Second, 0)
		token := w.schedule(chat, "killer", 0)
		pass(20 * time.Minute)
		if got := l.lastAttempt(token); got < 10 || got > 12 {
			t.Errorf("got the attempt %d after 20 minutes, want 10 to 12", got)
		}
		w.locked(func() { want(w, "has crashed at most 14 times", l.crashes <= 14, true) })
		want(w, "is stuck", len(w.observed(Stuck)) > 0, true)
		want(w, "stored error", w.firstEntry(chat).Error, shortText(errKilled))
	})
}

func TestJob_NeighboursCrashDoesNotCount(t *testing.T) {
	for name, test := range map[string]struct {
		killers, others     int
		timeToKill, jobTime time.Duration
	}{
		"one killer":    {1, 100, time.Second, 20 * time.Second},
		"three killers": {3, 12, time.Second, 20 * time.Second},
		"slow killer":   {1, 12, 20 * time.Second, 28 * time.Second},
		"long jobs":     {1, 3, time.Second, 2 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(w *world) {
				l := newCrashLab(w, test.timeToKill, test.jobTime)
				var killers, others []string
				for i := range test.others {
					others = append(others, w.schedule(fmt.Sprint("chat/", i), "work", 0))
				}
				for i := range test.killers {
					killers = append(killers, w.schedule(fmt.Sprint("chat/killer", i), "killer", 0))
				}
				pass(20 * time.Minute)
				want(w, "results", len(w.observed(Done)), test.others)
				for _, token := range others {
					want(w, "the attempt of a healthy job", l.lastAttempt(token), 1)
				}
				for _, token := range killers {
					want(w, "a killer can give up", l.lastAttempt(token) > 5, true)
				}
			})
		})
	}
}

func TestJob_LongSuspectDelaysOthersBriefly(t *testing.T) {
	runWorld(t, func(w *world) {
		l := newCrashLab(w, 0, time.Hour)
		w.change(chat, func(r *row) {
			for range 4 {
				r.amend(jobrow.Amendment{Token: r.schedule("work", 0), Suspects: new(allJobs)})
			}
		})
		pass(gatherTime + 2*firstPatience)
		w.locked(func() { want(w, "running jobs", len(l.attempts), 4) })
	})
}

// The interrupted start may have had its side effect. A start that is only recorded is no failure, and the job that
// replaces it needs its own side effect.
func TestJob_RetryAfterCrashKeepsToken(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = takes(time.Hour)
		job := jobrow.Entry{Token: jobrow.NewToken(0), Name: "work", ID: "a", At: time.Now().UnixMilli()} // of an earlier owner
		w.change(chat, func(r *row) { r.header = *r.header.With(job) })
		keepsToken := func() bool {
			replacement, header := job, w.row(chat).header
			replacement.Token = jobrow.NewToken(2)
			return jobrow.IdempotencyKey(header.WithJob(replacement).Entries()[0].Token) == job.Token
		}
		want(w, "the record of the start", w.firstEntry(chat).Suspects, allJobs)
		want(w, "the replacement of a running job keeps its token", keepsToken(), false)

		w.crash()
		w.owner(chat).alarm()
		pass(gatherTime / 2)
		want(w, "a retry keeps its token after a crash", keepsToken(), true)
	})
}

// The usual crash has no culprit, as when a machine fails. Its jobs must not pay for the search for one.
func TestJob_HealthySuspectsRestartInTwoRounds(t *testing.T) {
	runWorld(t, func(w *world) {
		const jobs, jobTime = 200, 20 * time.Second
		newCrashLab(w, 0, jobTime)
		w.change(chat, func(r *row) {
			for range jobs {
				r.amend(jobrow.Amendment{Token: r.schedule("work", 0), Suspects: new(allJobs)})
			}
		})
		pass(gatherTime + 2*jobTime + 5*time.Second)
		want(w, "results", len(w.observed(Done)), jobs)
	})
}
