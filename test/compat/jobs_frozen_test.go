package compat

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/mod/semver"
)

// This file writes and reads the frozen rows that have jobs and messages. The faulty ledger service has
// left them in each runtime, and its successor must finish their work.

const (
	jobRowsFile = "jobs.sql"
	// jobServerDir is the directory in a release's archive whose server has the alarms for those rows.
	jobServerDir = "jobs"
)

// frozenOrders has the requests that the faulty service gets for each key, besides one for a waiting job.
var frozenOrders = map[string][]order{
	"jobs": {
		{Line: "thé🍵"},
		{Line: "hard job", At: time.Now().UnixMilli()},
		{Line: "distant job", At: time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()},
	},
	"pending":        {{Line: "hard message", To: "pending-inbox"}, {Line: "next message", To: "pending-inbox"}},
	"unacknowledged": {{Line: "message", To: "unacknowledged-inbox"}},
	"acknowledged":   {{Line: "message", To: "acknowledged-inbox"}},
	"settled":        {{Line: "message", To: "settled-inbox"}},
}

// interruptDeliveries makes the database reject the writes that would take two messages past the steps at
// which they are frozen. One sender cannot record that its message is applied, and one receiver cannot
// forget its receipt.
const interruptDeliveries = `ALTER TABLE berth_state ADD CONSTRAINT interrupt CHECK (
	(identity NOT LIKE '%/unacknowledged' OR value NOT LIKE '%"sent"%') AND
	(identity NOT LIKE '%/acknowledged-inbox' OR value !~ '"floor": ?[1-9]'))`

// startLedgerServer starts a single server whose members have a lease of ttl.
func startLedgerServer(c *cluster, v *version, ttl string) {
	c.servers = c.servers[:1]
	c.serveAll(v, "--member-ttl="+ttl, "--activation-timeout=1m")
}

// writeJobs keeps the table of the faulty services, and the data directory of their server. The services
// are killed twice, and the cluster is restored in between.
func (f *freezer) writeJobs() {
	const ttl = "15s" // the restore and the end of the killed members each wait for it
	c := newCluster(f.t)
	startLedgerServer(c, f.release, ttl)
	s := newLedgerSite(c)
	s.variables = append(s.variables, "LEDGER=faulty")

	instances := s.runEachKind(f.release)
	s.startEndlessJobs(instances, crashedTwice)
	for _, i := range instances {
		i.stop(syscall.SIGKILL)
	}
	s.restoreServer(f.release, ttl)

	s.query(interruptSweeps)
	s.query(interruptDeliveries)
	instances = s.runEachKind(f.release)
	eventually(f.t, "the sweeps", func() error { return verifyUnfinishedSweeps(s.marks()) })
	s.startEndlessJobs(instances, crashedOnce)
	for _, i := range instances {
		for key, orders := range frozenOrders {
			for _, o := range orders {
				must(f.t, s.order(i, key, o))
			}
		}
	}
	verify := func() error {
		rows := s.rows()
		return errors.Join(verifyUnfinished(rows), verifyInterrupted(rows), verifyUnfinishedSweeps(s.marks()))
	}
	eventually(f.t, "the unfinished work", verify)

	// The services stop before this job is due, and each later test finds it due.
	waiting := order{Line: "waiting job", To: "jobs-inbox", At: time.Now().Add(time.Minute).UnixMilli()}
	for _, i := range instances {
		must(f.t, s.order(i, "jobs", waiting))
		i.stop(syscall.SIGKILL)
	}
	s.awaitExpiry(f.release, instances) // or each later test would wait for their leases
	s.servers[0].stop(syscall.SIGTERM)
	must(f.t, verify())
	s.query("ALTER TABLE berth_state DROP CONSTRAINT interrupt, DROP CONSTRAINT interrupt_sweeps")
	f.loose[jobRowsFile] = s.postgres.dump(ledgerDatabase)
	f.keepDir(jobServerDir+"/s1", s.path("s1"))
}

// verifyUnfinished returns an error unless the rows have each state that a job or a message can be in.
func verifyUnfinished(rows map[string]ledgerRow) (err error) {
	for _, kind := range ledgerKinds {
		want := func(key, what string, holds func(row ledgerRow) bool) {
			if row := rows[kind+"/"+key]; !holds(row) {
				err = errors.Join(err, fmt.Errorf("%s/%s: got %+v, want %s", kind, key, row, what))
			}
		}
		hasReceipt := func(r ledgerRow) bool { return len(r.header.Receipts) == 1 && len(r.value.Lines) == 1 }
		want("jobs", "one step, and no job's result", func(r ledgerRow) bool { return r.schema == "v1" && len(r.value.Lines) == 1 })
		want("jobs", "a failed job", func(r ledgerRow) bool { return len(r.header.Jobs) >= 2 && r.header.Jobs[0].Error != "" })
		want("pending", "two messages", func(r ledgerRow) bool { return len(r.header.Jobs) == 2 && r.header.Jobs[0].Error != "" })
		want("pending-inbox", "no line", func(r ledgerRow) bool { return len(r.value.Lines) == 0 })
		want("unacknowledged", "a pending message", func(r ledgerRow) bool { return len(r.header.Jobs) == 1 && !r.header.Jobs[0].Sent })
		want("unacknowledged-inbox", "a receipt", hasReceipt)
		want("acknowledged", "a sent message", func(r ledgerRow) bool { return len(r.header.Jobs) == 1 && r.header.Jobs[0].Sent })
		want("acknowledged-inbox", "a receipt", hasReceipt)
		want("settled", "no message", func(r ledgerRow) bool { return len(r.header.Jobs) == 0 })
		want("settled-inbox", "a floor", func(r ledgerRow) bool { return r.header.Floor > 0 })
	}
	return err
}

// checkFrozenJobs lets the tree finish the work that each release has left.
func checkFrozenJobs(t *testing.T, _, tree *version) {
	files := glob(t, frozenPath("*", jobRowsFile))
	if len(files) == 0 {
		t.Fatalf("no release has a file %s", jobRowsFile)
	}
	for _, file := range files {
		release := filepath.Base(filepath.Dir(file))
		t.Run(release, func(t *testing.T) { finishFrozenJobs(t, release, tree) })
	}
}

func finishFrozenJobs(t *testing.T, release string, tree *version) {
	archive, c := t.TempDir(), newCluster(t)
	unpack(t, release, archive)
	must(t, os.Rename(filepath.Join(archive, jobServerDir, "s1"), c.path("s1")))
	startLedgerServer(c, tree, "10m")
	s := newLedgerSite(c)
	s.query(string(read(t, frozenPath(release, jobRowsFile))))
	frozen := s.rows()
	must(t, verifyUnfinished(frozen))
	tableID := s.query("SELECT version FROM berth_state WHERE identity = 'berth-table-id'")
	hasCrashes := semver.Compare("v"+release, "v"+firstReleaseWithCrashes) >= 0
	var frozenMarks map[string]sweepMark
	if hasCrashes {
		frozenMarks = s.marks()
		must(t, errors.Join(verifyInterrupted(frozen), verifyUnfinishedSweeps(frozenMarks)))
	}

	// The services get no request meanwhile, so only the frozen alarms and sweeps can start the work.
	instances := s.runEachKind(tree)
	eventually(t, "finish the work", func() error { return verifyFinished(s.rows()) })

	for _, i := range instances {
		label := fmt.Sprintf("berth.table.%s=%s", i.kind, tableID)
		if members := s.call(tree, "member", "list", "--label", label); !bytes.Contains(members, []byte(i.peerListen)) {
			t.Errorf("%s does not announce the frozen table's ID %s: %s", i.name, tableID, members)
		}
		must(t, s.order(i, "settled-inbox", order{Line: "request"}))
	}
	rows := s.rows()
	for _, kind := range ledgerKinds {
		checkResults(t, kind, frozen, rows)
	}
	if hasCrashes {
		checkInterruptedResults(t, rows)
		eventually(t, "finish the sweeps", func() error { return verifyFinishedSweeps(frozenMarks, s.marks()) })
	}
}

// verifyFinished returns an error while a row has a receipt, a message, or a job besides the distant one.
// After that, nothing can arrive again.
func verifyFinished(rows map[string]ledgerRow) (err error) {
	for identity, row := range rows {
		jobsLeft := 0
		if strings.HasSuffix(identity, "/jobs") {
			jobsLeft = 1
		}
		if len(row.header.Jobs) != jobsLeft || len(row.header.Receipts) > 0 {
			err = errors.Join(err, fmt.Errorf("%s has the header %+v", identity, row.header))
		}
	}
	return err
}

// checkResults compares a kind's rows with what its frozen rows must become.
func checkResults(t *testing.T, kind string, frozen, rows map[string]ledgerRow) {
	for key, want := range map[string][]string{
		"jobs":                 {"hard job", "thé🍵", "waiting job"},
		"jobs-inbox":           {"waiting job"},
		"pending-inbox":        {"hard message", "next message"},
		"unacknowledged-inbox": {"message"},
		"acknowledged-inbox":   {"message"},
		"settled-inbox":        {"message", "request"},
	} {
		before, after := frozen[kind+"/"+key], rows[kind+"/"+key]
		if key == "jobs" {
			slices.Sort(after.value.Lines) // jobs run concurrently
		}
		if !slices.Equal(after.value.Lines, want) {
			t.Errorf("%s/%s: got the lines %q, want %q", kind, key, after.value.Lines, want)
		}
		var wantSteps []int
		if hasStep := before.schema != "" && kind != "go"; hasStep {
			wantSteps = []int{2}
		}
		if after.schema != "v2" || !slices.Equal(after.value.Steps, wantSteps) {
			t.Errorf("%s/%s: got %s after the steps %v, want v2 after %v", kind, key, after.schema, after.value.Steps, wantSteps)
		}
	}

	jobs, failures := rows[kind+"/jobs"], frozen[kind+"/jobs"].header.Jobs[0].Tries
	if jobs.value.Attempt <= failures {
		t.Errorf("%s: the failed job has succeeded in attempt %d, want one after its %d stored attempts", kind, jobs.value.Attempt, failures)
	}
	if left := jobs.header.Jobs[0]; left.ID != "distant job" || left.Tries > 0 {
		t.Errorf("%s: the job %+v is left, want the distant job without an attempt", kind, left)
	}
	inbox := kind + "/settled-inbox"
	if got, want := rows[inbox].header.Floor, frozen[inbox].header.Floor; got != want {
		t.Errorf("%s: got the floor %d after a write, want %d", inbox, got, want)
	}
}
