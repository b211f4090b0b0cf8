package raftgroup

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/berth/berth/raftnode/internal/consensus/failover"
	"github.com/berth/berth/raftnode/internal/consensus/storage"
)

// Failover connects a group to package failover, and serves that package's calls from other servers.
type Failover struct {
	group    *Group
	detector *failover.Detector
	handover *failover.Handover
	stalls   *failover.StallMeter
	config   failover.Config
}

func newFailover(g *Group, writes *failover.WriteTimer) *Failover {
	f := &Failover{group: g}
	c := failover.Config{
		Server:    g.config.Server,
		Election:  g.config.Timing.Election,
		Voters:    f.voters,
		Transport: g.trans,
		Peers:     g.config.Peers,
		Logger:    g.config.Logger,
	}
	f.detector, f.handover = failover.NewDetector(c), failover.NewHandover(c, writes, g.config.Stores.Probe)
	f.stalls, f.config = failover.NewStallMeter(c, writes), c
	return f
}

// Failover returns the group's part in replacing a failed or slow leader.
func (g *Group) Failover() *Failover { return g.failover }

// start starts monitoring each leader.
func (f *Failover) start() {
	if g := f.group; g.config.Peers != nil {
		g.tasks.Go(func() { f.detector.Run(g.ctx) })
		g.tasks.Go(func() { failover.KeepConnected(g.ctx, f.config) })
	}
}

// beginTenure starts monitoring this server's disk for the length of t.
func (f *Failover) beginTenure(t *Tenure) {
	if g := f.group; g.config.Peers != nil {
		g.tasks.Go(func() { f.handover.Run(t.ctx, t.Term, func(to string) error { return f.resign(t, to) }) })
	}
}

// voters returns the voters' names. It returns none while this server abstains, so that it does not
// become a candidate.
func (f *Failover) voters() []string {
	if f.abstains() {
		return nil
	}
	return f.group.voters()
}

func (f *Failover) abstains() bool {
	return f.group.config.Abstains != nil && f.group.config.Abstains()
}

var (
	errAbstains     = errors.New("this server does not vote yet")
	errTransferring = errors.New("a leadership transfer is in progress")
)

// ReachesLeader reports whether this server has reached the leader of term in its last check, if any.
func (f *Failover) ReachesLeader(term uint64) bool { return f.detector.ReachesLeader(term) }

// JustFailed reports whether this server has just failed its followers' check as the leader.
func (f *Failover) JustFailed() bool { return f.stalls.JustFailed() }

// Opinion returns this server's opinion of the leader of term.
func (f *Failover) Opinion(ctx context.Context, term uint64) (failover.Opinion, error) {
	if f.abstains() {
		return failover.Opinion{}, errAbstains
	}
	return f.detector.Opinion(ctx, term)
}

// MeasureStall returns for how long this server has led without committing the entries that it has written.
func (f *Failover) MeasureStall() time.Duration { return f.stalls.Measure() }

// ProbeDisk makes a few synced writes, for a leader that compares the servers' disks.
func (f *Failover) ProbeDisk(ctx context.Context) error {
	g := f.group
	return failover.ProbeDisk(ctx, func() error {
		if !g.batcher.beginInFlight() { // the stores stay open until nothing is in flight
			return ErrClosed
		}
		defer g.batcher.endInFlight()
		return g.config.Stores.Probe()
	})
}

// Problem describes a slow disk because of which this server has resigned, or returns "".
func (f *Failover) Problem() string { return f.handover.Problem() }

// CouldNotReplicate reports whether this server was replaced in the past ten minutes because its
// entries did not reach the followers.
func (f *Failover) CouldNotReplicate() bool { return f.stalls.FailedWithin(10 * time.Minute) }

// resign makes a follower a candidate and ends t. Unlike [Group.Transfer], it does not wait for the
// entries in flight, whose outcome may therefore be unknown.
func (f *Failover) resign(t *Tenure, successor string) error {
	g := f.group
	select {
	case g.transfers.sem <- struct{}{}:
		defer func() { <-g.transfers.sem }()
	default:
		return errTransferring
	}
	if err := g.trans.Nominate(successor); err != nil {
		return err
	}
	now, timing := time.Now(), g.config.Timing
	g.leader.resigned.Store(&resignation{
		term:      t.Term,
		successor: successor,
		until:     now.Add(2 * timing.Election),
		expires:   now.Add(3 * timing.Stall),
	})
	g.leader.reportLost(t)
	return nil
}

// resignation records that this server has nominated a successor. Its own Raft learns of the election
// only after several writes to its slow disk.
type resignation struct {
	term      uint64
	successor string
	until     time.Time // if Raft still leads then, the election has failed and a new tenure begins
	expires   time.Time // Raft has had time to write an entry, the term and its vote
}

// timedLog reports the log's writes to a timer.
type timedLog struct {
	*storage.Log
	timer *failover.WriteTimer
}

// StoreLogs implements [raft.LogStore]. [raft.LogCache] uses it for single entries too.
func (l timedLog) StoreLogs(list []*raft.Log) error {
	l.timer.Begin(time.Now())
	defer func() { l.timer.End(time.Now()) }()
	return l.Log.StoreLogs(list)
}
