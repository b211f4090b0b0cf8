package sim

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/testseed"
	"github.com/berth/berth/jepsen-lite/internal/check"
	"github.com/berth/berth/jepsen-lite/internal/judge"
	"github.com/berth/berth/jepsen-lite/internal/rundir"
)

var partitionsStore = flag.String("partitions", "", "run TestPartitions, and create its run directory in this one")

// partitionPlan returns a plan that partitions each kind of host in turn, for longer than its lease.
func partitionPlan(seed uint64) Plan {
	const lasts, gap = 9 * time.Second, 3 * time.Second
	p := Plan{
		Seed: seed, Servers: 3, Members: 2, Clients: 3, Lockers: 2, Keeper: "s1",
		Latency: 2 * time.Millisecond, Tail: 1, ReadLease: time.Second, Rates: map[string]int64{},
	}
	for _, host := range append(p.allHosts(), p.hosts("locker-s", p.Servers)...) {
		p.Rates[host] = 100
	}
	at := gap
	add := func(f Fault) {
		f.At, f.For = at, lasts
		p.Faults = append(p.Faults, f)
		at += lasts + gap
	}
	for _, kind := range []Kind{Strand, Isolate} {
		add(Fault{Kind: kind, Hosts: []string{followerNow}, Read: true})
		add(Fault{Kind: kind, Hosts: []string{leaderNow}, Read: true})
	}
	for _, member := range p.hosts("m", p.Members) {
		p.Faults = append(p.Faults, Fault{Kind: Gather, At: at - time.Second, For: time.Second, Hosts: []string{member}})
		add(Fault{Kind: Isolate, Hosts: []string{member}})
	}
	for _, locker := range p.hosts("l", p.Lockers) {
		add(Fault{Kind: Isolate, Hosts: []string{locker}})
	}
	p.Length = at
	return p
}

// TestPartitions is what make partitions runs on a machine without network namespaces. It leaves a
// report even if it passes.
func TestPartitions(t *testing.T) {
	if *partitionsStore == "" {
		t.Skip("needs -partitions")
	}
	seed := testseed.Get(t)
	out := Run(t, partitionPlan(seed))
	for _, violation := range out.Found {
		t.Error(violation)
	}
	if err := saveRun(out, seed); err != nil {
		t.Fatal(err)
	}
}

// saveRun creates a run directory with the history, the servers' logs and the report.
func saveRun(out *Outcome, seed uint64) error {
	dir, err := rundir.Create(*partitionsStore, "sim-partitions", seed, time.Now())
	if err != nil {
		return err
	}
	if err := out.Keep(dir.Path(), seed); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(dir.Path(), HistoryFile(seed)), dir.History()); err != nil {
		return err
	}
	for server := range out.logs {
		if _, err := dir.Server(server); err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(dir.Path(), LogFile(seed, server)), dir.Log(server)); err != nil {
			return err
		}
	}
	if _, err := judge.Dir(dir, check.Options{}); err != nil {
		return err
	}
	fmt.Println("report:", dir.Report())
	return nil
}
