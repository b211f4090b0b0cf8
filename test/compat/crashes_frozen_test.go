package compat

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"
)

// This file writes and reads the frozen rows that a crash leaves: interrupted jobs, and the marks of
// unfinished sweeps. docs/internals/jobs.md describes both.

const (
	firstReleaseWithCrashes = "0.15.0"

	// endlessJob is the line of a job that fails once in the faulty service, and then never returns. The
	// failure is needed because a job's first start is not recorded.
	endlessJob = "hard, endless job"
	// The job of the key crashedOnce was running at one crash. The job of crashedTwice was then restarted as
	// the only suspect, and was running at a second crash.
	crashedOnce, crashedTwice = "crashed-once", "crashed-twice"
)

// interruptSweeps makes the database reject the write that completes the sweep of two kinds, of which a Go
// member hosts one and an agent the other. A mark without a cluster must pass, because a library tries
// to insert one before each read. NOT VALID exempts the marks that the table already has.
const interruptSweeps = `ALTER TABLE berth_state ADD CONSTRAINT interrupt_sweeps CHECK (
	identity NOT IN ('berth-sweep-go', 'berth-sweep-threads') OR
	value NOT LIKE '%"cluster"%' OR value LIKE '%"sweeper"%') NOT VALID`

// isSweepInterrupted has the kinds that interruptSweeps names.
var isSweepInterrupted = map[string]bool{"go": true, "threads": true}

// startEndlessJobs gives a key of each instance an endless job, and waits until its start is recorded.
func (s *ledgerSite) startEndlessJobs(instances []*instance, key string) {
	for _, i := range instances {
		must(s.t, s.order(i, key, order{Line: endlessJob, At: time.Now().UnixMilli()}))
	}
	for _, i := range instances {
		eventually(s.t, "the endless job of "+i.kind, func() error {
			if jobs := s.rows()[i.kind+"/"+key].header.Jobs; len(jobs) != 1 || jobs[0].Suspects == 0 {
				return fmt.Errorf("got %+v, want a job that is running", jobs)
			}
			return nil
		})
	}
}

// restoreServer replaces the cluster with one that is restored from its data, so each kind needs a sweep.
func (s *ledgerSite) restoreServer(v *version, ttl string) {
	s.servers[0].stop(syscall.SIGTERM)
	s.offlineViews(v, "snapshot save "+savedFile+" --data-dir=s1")
	must(s.t, os.RemoveAll(s.path("s1")))
	s.offlineViews(v, "snapshot restore "+savedFile+" --name=s1 --data-dir=s1")
	startLedgerServer(s.cluster, v, ttl)
}

// awaitExpiry waits until the killed instances are no longer members.
func (s *ledgerSite) awaitExpiry(v *version, instances []*instance) {
	for _, i := range instances {
		eventually(s.t, "expire "+i.name, func() error {
			if bytes.Contains(s.call(v, "member", "list"), []byte(i.peerListen)) {
				return errors.New("it is still a member")
			}
			return nil
		})
	}
}

// verifyInterrupted returns an error unless each kind has both interrupted jobs.
func verifyInterrupted(rows map[string]ledgerRow) (err error) {
	for _, kind := range ledgerKinds {
		for key, wantOnlySuspect := range map[string]bool{crashedOnce: false, crashedTwice: true} {
			var job ledgerEntry
			if jobs := rows[kind+"/"+key].header.Jobs; len(jobs) == 1 {
				job = jobs[0]
			}
			hasFailedOnce := job.Tries == 1 && job.FailedAt > 0
			isOnlySuspect := job.Suspects == 1
			if !hasFailedOnce || job.Suspects == 0 || isOnlySuspect != wantOnlySuspect {
				err = errors.Join(err, fmt.Errorf("%s/%s: got %+v, want a suspect that has failed once, and is the only suspect: %v",
					kind, key, job, wantOnlySuspect))
			}
		}
	}
	return err
}

// checkInterruptedResults checks that each interrupted job has been applied once. The first attempt of each
// has failed. A crash counts as a further attempt only for the only suspect.
func checkInterruptedResults(t *testing.T, rows map[string]ledgerRow) {
	for _, kind := range ledgerKinds {
		for key, wantAttempt := range map[string]int{crashedOnce: 2, crashedTwice: 3} {
			got := rows[kind+"/"+key].value
			if !slices.Equal(got.Lines, []string{endlessJob}) || got.Attempt != wantAttempt {
				t.Errorf("%s/%s: got the lines %q in attempt %d, want %q in attempt %d",
					kind, key, got.Lines, got.Attempt, endlessJob, wantAttempt)
			}
		}
	}
}

// verifyUnfinishedSweeps returns an error unless all marks name one cluster, and only the interrupted sweeps
// have a sweeper.
func verifyUnfinishedSweeps(marks map[string]sweepMark) (err error) {
	cluster := marks["go"].Value.Cluster
	for _, kind := range ledgerKinds {
		mark := marks[kind].Value
		if hasSweeper := mark.Sweeper != ""; mark.Cluster != cluster || hasSweeper != isSweepInterrupted[kind] {
			err = errors.Join(err, fmt.Errorf("%s: got the mark %+v, want the cluster %s, and a sweeper: %v",
				kind, mark, cluster, isSweepInterrupted[kind]))
		}
	}
	return err
}

// verifyFinishedSweeps returns an error unless all sweeps are complete, and the marks still name their cluster.
func verifyFinishedSweeps(frozen, marks map[string]sweepMark) (err error) {
	for _, kind := range ledgerKinds {
		got, want := marks[kind], frozen[kind]
		want.Version, want.Value.Sweeper = got.Version, ""
		if got != want {
			err = errors.Join(err, fmt.Errorf("%s: got the mark %+v, want %+v", kind, got, want))
		}
	}
	return err
}
