//go:build linux

package bench

import (
	"fmt"
	"testing"
	"time"
)

const stallLength = time.Second

// measureStalls locks the table of a service under an open load, and reports the worst round.
func measureStalls(b *testing.B, s *site, rate float64) {
	l := newRolloutLoop(b, s, rolloutDefaults, rate)
	var failed int
	var longest time.Duration
	for range *rounds {
		l.activateAll()
		var busyPercent float64
		t := l.through(event{run: func(l *openLoop) {
			busyPercent = l.awaitLead()
			l.service.lockTable(stallLength)
		}})
		l.checkStored(b)
		untilNormal, hasRecovered := t.recovery(t.loadEnd)
		if !hasRecovered {
			untilNormal = recoveryMax
		}
		p := merge(t.seconds[leadTime/time.Second:])
		fmt.Printf("stall %5.0f/s, %2.0f%% busy before: %5d failed, %5d over %v, p99 %v, normal after %.1fs %v\n",
			l.rate, busyPercent, p.countFailures(), p.countSlow(), normalLatency, p.percentile(99), untilNormal.Seconds(), p.failures)
		failed, longest = failed+p.countFailures(), max(longest, untilNormal)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(failed), "failed")
	b.ReportMetric(longest.Seconds(), "s-until-normal")
}

// lockTable makes all statements of the service wait, as a migration does.
func (d *deployment) lockTable(length time.Duration) {
	tx, err := d.site.db.Begin()
	d.lab.Must(err)
	defer tx.Rollback()
	_, err = tx.Exec("LOCK TABLE berth_state")
	d.lab.Must(err)
	time.Sleep(length)
}
