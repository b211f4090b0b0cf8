package workload

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/incident"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// MemberConfig configures a member process.
type MemberConfig struct {
	Name    string   // of the process, in the history
	Servers []string // gRPC addresses
	TLS     lookupclient.TLSFiles
	Kinds   []string
	// Summons, if set, is the one of Kinds whose identities the member activates on demand.
	Summons string
	// Counters makes the member host counters. For Unclaimed, see [CounterHost].
	Counters, Unclaimed bool
	// Timers makes the member host timers, which set alarms.
	Timers bool
	// Light makes owners check their ownership a tenth as often, which saves CPU time.
	Light bool
	// Chats, if set, is the IP address on which the member serves the streams of chats.
	Chats string
	// Jobs, if set, is the socket path of the database of an incident's jobs.
	Jobs string
	// RunDir is the member's [lookupclient.MemberConfig.RunDir].
	RunDir string
	// Resource is the socket path of the [Resource].
	Resource string
	// Dir is the directory for the history files. Start is the value of [history.Now] at the start
	// of the run.
	Dir   string
	Start int64
}

const (
	// checksPerWrite is the number of ownership checks per write to the resource.
	checksPerWrite = 5
	// leaveTimeout limits a graceful leave.
	leaveTimeout = 5 * time.Second
	// linger is how long a leaving member is cordoned before it stops its activations.
	linger = 300 * time.Millisecond
	// floodActivation is how long an activation of FloodKind takes. A member then absorbs about 250
	// placements per second.
	floodActivation = 250 * time.Millisecond
)

// RunMember runs a member until ctx is done, and then leaves the cluster. It calls joined once the
// member has joined. If its history cannot be written, it returns an error immediately.
func RunMember(ctx context.Context, c MemberConfig, joined func()) (err error) {
	file, err := NewFile(c.Dir, c.Name, c.Start)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	client, err := lookupclient.Open(lookupclient.Config{Servers: c.Servers, TLS: c.TLS})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	writer := NewWriter(c.Resource)
	defer func() { err = errors.Join(err, writer.Close()) }()
	o := &owner{name: c.Name, rec: file.Recorder, writer: writer}
	if c.Light {
		o.interval = lightCheckInterval
	}
	kinds := map[string]lookupclient.Kind{}
	for _, k := range c.Kinds {
		kinds[k] = lookupclient.Kind{Run: o.own}
		if k == FloodKind {
			kinds[k] = SlowKind(floodActivation)
		}
	}
	counters := &CounterHost{Name: c.Name, Database: writer, Journal: file.Recorder, Unclaimed: c.Unclaimed}
	if c.Counters {
		counters.AddKinds(kinds)
	}
	if c.Timers {
		kinds[history.TimerKind] = TimerKind(c.Name, writer, steadyWallClock())
	}
	if c.Jobs != "" {
		kinds[incident.JobKind] = incident.Host(c.Name, incident.NewRemote(c.Jobs))
		kinds[incident.ReminderKind] = incident.HostReminders(c.Name, incident.NewRemote(c.Jobs))
	}
	address := c.Name + ":1"
	var chats net.Listener
	if c.Chats != "" {
		if chats, err = net.Listen("tcp", net.JoinHostPort(c.Chats, "0")); err != nil {
			return err
		}
		defer chats.Close()
		address, kinds[history.ChatKind] = chats.Addr().String(), o.chatKind()
	}
	m, err := client.Join(ctx, lookupclient.MemberConfig{
		Name: placement.MemberID(c.Name), Address: address, Kinds: kinds, Linger: linger, RunDir: c.RunDir,
	})
	if err != nil {
		if ctx.Err() != nil {
			return nil // canceled before it joined
		}
		return err
	}
	defer m.Close() // before the file closes, so that all holds are recorded
	o.member.Store(m)
	if chats != nil {
		stop := serveChats(chats, client, m)
		defer stop()
	}
	if c.Jobs != "" {
		incident.StartHealthCheck(ctx, m, incident.NewRemote(c.Jobs))
	}
	joined()
	var wg sync.WaitGroup
	defer wg.Wait()
	loopCtx, stop := context.WithCancel(ctx)
	defer stop()
	if c.Summons != "" {
		wg.Go(func() { activateLoop(loopCtx, client, m, c.Summons) })
	}
	for i := 0; c.Counters && i < CounterCallers(c.Unclaimed); i++ {
		wg.Go(func() { counterLoop(loopCtx, m, counters, i) })
	}
	select {
	case <-ctx.Done():
	case <-file.Failed():
		return errors.New("cannot write the history") // file.Close adds the cause
	case <-m.Done():
		return errors.Join(errors.New("the member has ended"), m.Err())
	}
	end, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	if err := m.Leave(end); !errors.Is(err, lookupclient.ErrLeaseLost) { // an injected fault may cause ErrLeaseLost
		return err
	}
	return nil
}

// onDemandIntervalMax is the longest sleep between two calls to ActivateOnDemand, or to DisplaceOnDemand.
const onDemandIntervalMax = 200 * time.Millisecond

// activateLoop activates on-demand identities on m until ctx is done.
func activateLoop(ctx context.Context, c *lookupclient.Client, m *lookupclient.Member, kind string) {
	r := rand.New(rand.NewPCG(uint64(m.State().Incarnation), 0))
	for ctx.Err() == nil {
		ActivateOnDemand(ctx, r, c, m, kind)
		ctxtime.Sleep(ctx, time.Duration(r.Int64N(int64(onDemandIntervalMax))))
	}
}

// counterLoop sends requests to the counters on m until ctx is done.
func counterLoop(ctx context.Context, m *lookupclient.Member, h *CounterHost, caller int) {
	r := rand.New(rand.NewPCG(uint64(m.State().Incarnation), uint64(caller+1)))
	for ctx.Err() == nil {
		h.Increment(ctx, r, m)
		ctxtime.Sleep(ctx, time.Duration(r.Int64N(int64(CounterIntervalMax))))
	}
}

// owner runs the activations of a member.
type owner struct {
	name     string
	rec      *history.Recorder
	writer   *Writer
	interval time.Duration // see holdTracker
	member   atomic.Pointer[lookupclient.Member]
}

// own runs one activation. It repeatedly checks that it may act, and writes to the resource.
func (o *owner) own(a *lookupclient.Activation) {
	b := &holdTracker{
		rec: o.rec, interval: o.interval,
		hold: history.Hold{Identity: a.Identity.String(), Member: o.name, Epoch: uint64(a.Epoch)},
	}
	if m := o.member.Load(); m != nil {
		b.hold.Incarnation = uint64(m.State().Incarnation)
	}
	ownerLoop(a.Context(), b, a.Check, false, func() { _, _ = o.writer.Write(a.Identity.String(), o.name, uint64(a.Epoch)) })
	b.end(endReason(context.Cause(a.Context())))
}

// endReason converts the cause of an activation's end to a value for [history.Hold.Why].
func endReason(cause error) string {
	if errors.Is(cause, lookupclient.ErrLeaseLost) {
		return history.Lost
	}
	return cause.Error()
}

// ownerLoop checks ownership and writes until ctx is done. A careless owner writes regardless of
// the check, and once more at the end, like a process that was paused between its check and its
// write.
func ownerLoop(ctx context.Context, b *holdTracker, check func() error, careless bool, write func()) {
	if careless {
		defer write()
	}
	t := time.NewTicker(cmp.Or(b.interval, checkInterval))
	defer t.Stop()
	for n := 0; ; n++ {
		// Do not test ctx first. If check still succeeds after ownership has ended, the history
		// must show that.
		err := b.observe(check)
		if (err == nil || careless) && n%checksPerWrite == 0 {
			write()
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}
