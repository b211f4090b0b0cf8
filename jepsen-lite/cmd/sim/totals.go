package main

import (
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// totals accumulates the statistics of all seeds.
type totals struct {
	begin       time.Time
	simulated   time.Duration // virtual time
	faults, ops int
}

// summaryLine matches the line that a seed prints when it finishes.
var summaryLine = regexp.MustCompile(`seed \d+: (\S+) of \d+ servers in \S+, (\d+) faults, (\d+) operations`)

// add adds the statistics in a seed's output. It ignores a seed that did not finish.
func (t *totals) add(out string) {
	m := summaryLine.FindStringSubmatch(out)
	if m == nil {
		return
	}
	lived, _ := time.ParseDuration(m[1]) // the simulation prints only valid values
	faults, _ := strconv.Atoi(m[2])
	ops, _ := strconv.Atoi(m[3])
	t.simulated, t.faults, t.ops = t.simulated+lived, t.faults+faults, t.ops+ops
}

// String returns the virtual time, faults and operations, in total and per real minute.
func (t *totals) String() string {
	took := time.Since(t.begin)
	per := func(x float64) float64 { return x / took.Minutes() }
	return fmt.Sprintf("simulated %v, %d faults and %d operations in %v; per minute: %.2f h, %.0f and %.0f",
		t.simulated, t.faults, t.ops, took.Round(time.Second), per(t.simulated.Hours()), per(float64(t.faults)), per(float64(t.ops)))
}
