//go:build linux

package database

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"
)

// This file defines the table of database faults, and its rule: in each row, the working tree is as
// good as the last release, within noise. `make database-faults` prints the whole table.
// The column "checked" also runs sqlstate.HealthCheck, and has its own rule: the check agrees with the writes,
// and does not delay them.

var (
	rowPattern = flag.String("rows", `^(failover-0s|switchover|proxy-restart|disk-stall)/(pgxpool|pq)-4$`,
		"TestFaults measures the rows whose fault/pool matches")
	versionPattern = flag.String("versions", "", "TestFaults measures the versions that match")
	attemptsMax    = flag.Int("attempts", 3, "how often TestFaults measures a row that breaks the rule")
)

// version is a column of the table. All but one are the working tree.
type version struct{ name, options string }

var versions = []version{
	{"release", "{}"},
	{"tree", "{}"},
	{"grouped", `{"GroupCommit":true}`},
	{"checked", "{}"},
}

func (v version) isRelease() bool { return v.name == "release" }
func (v version) isChecked() bool { return v.name == "checked" }

// faultPool has flags of faultwriter. Zero means no limit, or no timeout.
type faultPool struct {
	name, driver          string
	limit, connectTimeout int
}

var faultPools = []faultPool{
	{"pgxpool-4", "pgxpool", 4, 0},
	{"pgxpool-4-timeout", "pgxpool", 4, 3},
	{"wrapper-4", "wrapper", 4, 0},
	{"pgx", "pgx", 0, 0},
	{"pgx-4-timeout", "pgx", 4, 3},
	{"pq", "pq", 0, 0},
	{"pq-4", "pq", 4, 0},
	{"pq-4-timeout", "pq", 4, 3},
	{"mysql", "mysql", 0, 0},
	{"mysql-4-timeout", "mysql", 4, 3},
}

type fault struct {
	name             string
	outage, duration time.Duration // of the fault, and of the writes
	rate             int           // writes per second
	network          string        // see faultwriter's type network
	begin, end       func(*faultServer) error
	isPostgresOnly   bool
	// makesSick indicates that the server takes no statement that writes, for long enough to fail three checks.
	makesSick bool
}

// faults has the longest first, because only some run at a time.
var faults = []fault{
	{name: "failover-40s", outage: 40 * time.Second, duration: 145 * time.Second, rate: 2, network: "silent", makesSick: true},
	{name: "failover-15s", outage: 15 * time.Second, duration: 145 * time.Second, rate: 2, network: "silent", makesSick: true},
	{name: "two-hosts", duration: 35 * time.Second, rate: 2, network: "first-host", isPostgresOnly: true},
	{name: "disk-stall", outage: 23 * time.Second, duration: 25 * time.Second, rate: 2,
		begin: (*faultServer).stallDisk, end: (*faultServer).resumeDisk},
	{name: "failover-0s", duration: 20 * time.Second, rate: 2, network: "silent"},
	{name: "read-only", outage: 20 * time.Second, duration: 24 * time.Second, rate: 2, isPostgresOnly: true, makesSick: true,
		begin: (*faultServer).forbidWrites, end: (*faultServer).allowWrites},
	{name: "switchover-10s", outage: 10 * time.Second, duration: 15 * time.Second, rate: 2, makesSick: true,
		begin: (*faultServer).reconnectReadOnly, end: (*faultServer).allowNewWriters},
	{name: "restart", outage: 3 * time.Second, duration: 12 * time.Second, rate: 2,
		begin: (*faultServer).shutDown, end: (*faultServer).start},
	{name: "switchover", duration: 6 * time.Second, rate: 2, isPostgresOnly: true, begin: (*faultServer).switchOver},
	{name: "proxy-restart", outage: 200 * time.Millisecond, duration: 2 * time.Second, rate: 20, network: "closed"},
}

// cell is what one version did with one pool during one fault.
type cell struct {
	version version
	pool    faultPool

	Resumed        time.Duration // see faultwriter's type result
	Failed, Opened int
	held           int // the most connections that the server had at a time
	Checks         struct {
		FailedInARow int
		LastFailure  time.Duration
	}
}

func (c *cell) String() string {
	resumed := "never"
	if c.Resumed > 0 {
		resumed = fmt.Sprintf("%.1fs", c.Resumed.Seconds())
	}
	text := fmt.Sprintf("%6s %3d %3d %2d", resumed, c.Failed, c.Opened, c.held)
	if c.version.isChecked() {
		text += fmt.Sprintf("; %2d until %.1fs", c.Checks.FailedInARow, c.Checks.LastFailure.Seconds())
	}
	return text
}

// faultRow has a cell for each version.
type faultRow []*cell

// The noise. A dial that begins just before the end of an outage costs one more connect timeout.
const (
	resumedNoise     = 3 * time.Second
	failedNoise      = 4
	connectionsNoise = 4
)

func (c *cell) resumesLaterThan(other *cell) bool {
	return other.Resumed > 0 && (c.Resumed == 0 || c.Resumed > other.Resumed+resumedNoise)
}

func (c *cell) failsMoreThan(other *cell) bool { return c.Failed > other.Failed+failedNoise }

// worseThan returns the measures in which c is worse than the release.
func (c *cell) worseThan(release *cell) (measures []string) {
	if c.resumesLaterThan(release) {
		measures = append(measures, "resumed")
	}
	if c.failsMoreThan(release) {
		measures = append(measures, "failed")
	}
	if release.resumesLaterThan(c) || release.failsMoreThan(c) {
		return measures // the release saves connections by not recovering
	}
	if c.Opened > release.Opened+max(connectionsNoise, release.Opened/4) {
		measures = append(measures, "opened")
	}
	if c.held > release.held+max(connectionsNoise, release.held/4) {
		measures = append(measures, "held")
	}
	return measures
}

// checkViolations compares a cell's health checks with its writes.
func (c *cell) checkViolations(f fault) (found []string) {
	const sickAfter = 3 // failures in a row
	wasSick := c.Checks.FailedInARow >= sickAfter
	if wasSick && c.Failed == 0 && !f.makesSick {
		found = append(found, "the process was sick, although no write failed")
	}
	if !wasSick && f.makesSick {
		found = append(found, "the check missed the fault")
	}
	if wasSick && c.Resumed > 0 && c.Checks.LastFailure > c.Resumed+resumedNoise {
		found = append(found, "the check failed after the writes had resumed")
	}
	return found
}

// violations applies the rules to a row.
func (r faultRow) violations(f fault) (found []string) {
	for _, c := range r {
		if c.version.isChecked() { // it has more connections than the release
			found = append(found, c.checkViolations(f)...)
			isBetter := func(tree *cell) bool {
				return tree.version.name == "tree" && (c.resumesLaterThan(tree) || c.failsMoreThan(tree))
			}
			if slices.ContainsFunc(r, isBetter) {
				found = append(found, "the writes do worse with the check")
			}
			continue
		}
		for _, release := range r {
			if c.version.isRelease() || !release.version.isRelease() {
				continue
			}
			if measures := c.worseThan(release); len(measures) > 0 {
				found = append(found, fmt.Sprintf("%s is worse than %s in %v", c.version.name, release.version.name, measures))
			}
		}
	}
	return found
}

// rows returns the empty rows that the flags select.
func (f fault) rows(columns []version) (rows []faultRow) {
	selected := regexp.MustCompile(*rowPattern)
	for _, pool := range faultPools {
		isMySQL := pool.driver == "mysql"
		if !selected.MatchString(f.name+"/"+pool.name) || (isMySQL && f.isPostgresOnly) {
			continue
		}
		var row faultRow
		for _, v := range columns {
			if !isMySQL || v.name != "grouped" {
				row = append(row, &cell{version: v, pool: pool})
			}
		}
		if len(row) > 0 {
			rows = append(rows, row)
		}
	}
	return rows
}

// faultsAtOnce keeps the load low enough for two cores.
const faultsAtOnce = 4

func TestFaults(t *testing.T) {
	selected := regexp.MustCompile(*versionPattern)
	columns := slices.DeleteFunc(slices.Clone(versions), func(v version) bool { return !selected.MatchString(v.name) })
	programs := buildFaultWriters(t, columns)
	turns := make(chan struct{}, faultsAtOnce)
	var running sync.WaitGroup
	defer running.Wait()
	for _, f := range faults {
		rows := f.rows(columns)
		if len(rows) == 0 {
			continue
		}
		turns <- struct{}{}
		running.Go(func() {
			defer func() { <-turns }()
			t.Run(f.name, func(t *testing.T) { testFault(t, f, rows, programs) })
		})
	}
}

// testFault measures a row again if it breaks the rule, because the machine may have paused a process.
func testFault(t *testing.T, f fault, rows []faultRow, programs map[bool]string) {
	for range max(1, *attemptsMax) {
		measureFault(t, f, slices.Concat(rows...), programs)
		t.Log(formatRows(f, rows))
		rows = slices.DeleteFunc(rows, func(r faultRow) bool { return len(r.violations(f)) == 0 })
		if len(rows) == 0 {
			return
		}
	}
	for _, row := range rows {
		t.Errorf("%s: %s", row[0].pool.name, strings.Join(row.violations(f), "; "))
	}
}

func formatRows(f fault, rows []faultRow) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 1, ' ', 0)
	fmt.Fprintf(w, "time until writes resume, failed writes, connections opened and held; failed checks in a row\n%s", f.name)
	for _, c := range rows[0] {
		fmt.Fprintf(w, "\t| %s", c.version.name)
	}
	for _, row := range rows {
		fmt.Fprintf(w, "\n%s", row[0].pool.name)
		for _, c := range row {
			fmt.Fprintf(w, "\t| %v", c)
		}
		fmt.Fprintf(w, "  %s", strings.Join(row.violations(f), "; "))
	}
	_ = w.Flush()
	return text.String()
}
