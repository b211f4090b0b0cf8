package runner

import (
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
)

func (w *world) wantStuck(what string, count int) {
	w.Helper()
	want(w, "stuck entries "+what, w.runner.StuckCounts()["chat"], count)
}

func TestStuck_JobThatHangs(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job, w.policy = takes(time.Hour), jobrow.Policy{Timeout: jobrow.NoTimeout}
		began, token, q := time.Now(), w.schedule(chat, "work", 0), w.owner(chat).queue
		pass(9 * time.Minute)
		q.Report(jobrow.Report{Updated: token})
		pass(stuckWait - time.Second)
		w.wantStuck("within ten minutes of an update", 0)
		want(w, "the start", q.Running()[token].Since.Equal(began), true)

		pass(time.Second)
		w.wantStuck("after ten minutes", 1)
		want(w, "reports", len(w.observed(Stuck)), 1)
		want(w, "the stored error", w.firstEntry(chat).Error, errHangs.Error())
		want(w, "tries", w.firstEntry(chat).Tries, 0)
		pass(stuckWait)
		want(w, "reports, which keep the alert firing", len(w.observed(Stuck)), 2)
		want(w, "writes", w.amends.Load(), 1)

		q.Report(jobrow.Report{Updated: token})
		pass(0)
		w.wantStuck("after a further update", 0)
		pass(time.Hour)
		want(w, "results", len(w.row(chat).results), 1)
		w.wantStuck("after the result", 0)
	})
}

func TestStuck_CountOutlastsIdleKey(t *testing.T) {
	runWorld(t, func(w *world) {
		w.job = failsWith(retryAfter(time.Hour))
		w.schedule(chat, "work", 0)
		w.wantStuck("after the failure", 1)
		w.replace(chat, 0).alarm()
		pass(time.Second)
		w.wantStuck("after a load by the same process", 1)

		w.owner(chat).stop()
		pass(59 * time.Minute)
		want(w, "the idle key has a queue", w.runner.QueueOf(jobrow.IdentityOf(chat)) != nil, false)
		w.wantStuck("while the key is idle", 1)
		pass(time.Minute)
		w.wantStuck("once another process could have loaded the key", 0)
	})
}

func TestStuck_MessageCountsUntilItArrives(t *testing.T) {
	runWorld(t, func(w *world) {
		fixed := time.Now().Add(15 * time.Minute)
		w.message = func(*row, string, jobrow.Entry) error {
			if time.Now().Before(fixed) {
				return errHandler
			}
			return nil
		}
		w.send(wallet, 2)
		pass(11 * time.Minute)
		w.wantStuck("with a second message behind the first", 1)
		pass(5 * time.Minute)
		w.wantStuck("after the fix", 0)
	})
}
