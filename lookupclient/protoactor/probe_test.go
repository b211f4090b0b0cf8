//go:build linux

package protoactor_test

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/cluster"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/berth/berth/internal/child"
	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/protoactor"
	"github.com/berth/berth/placement"
)

// This file has member processes whose grains print what they do, and the analysis of that output.

const (
	handlerTime = 200 * time.Millisecond
	saveTime    = 1500 * time.Millisecond // of a grain that stops
	// stockSaveTime is longer, so that the stock lookup's successors overlap it on a slow machine too.
	stockSaveTime = 7 * time.Second
)

// runMember runs a member until its standard input closes, and then shuts it down gracefully.
func runMember(lookup string, servers []string) {
	c := newCluster(lookup, protoactor.Config{Client: lookupclient.Config{Servers: servers}},
		cluster.NewKind("probe", actor.PropsFromFunc(probe)), cluster.NewKind("echo", actor.PropsFromFunc(echo)))
	c.StartMember()
	fmt.Println("ready", c.ActorSystem.Address())
	_, _ = io.Copy(io.Discard, os.Stdin)
	c.Shutdown(true)
}

func echo(ctx actor.Context) {
	if m, ok := ctx.Message().(*wrapperspb.StringValue); ok {
		ctx.Respond(m)
	}
}

func probe(ctx actor.Context) {
	begin := time.Now() // first, so that a pause can hardly fall between the lease check and this
	report := func(what string, at time.Time) {
		fmt.Println(what, at.UnixNano(), cluster.GetClusterIdentity(ctx).Identity, ctx.Self().Address, ctx.Self().Id,
			uint64(protoactor.Epoch(ctx)), protoactor.LeaseLeft(ctx) > 0)
	}
	switch ctx.Message().(type) {
	case *actor.Started:
		report("start", begin)
	case *emptypb.Empty:
		report("begin", begin)
		time.Sleep(handlerTime)
		report("write", time.Now())
		ctx.Respond(&emptypb.Empty{})
	case *actor.Stopped:
		if cluster.GetCluster(ctx.ActorSystem()).Config.Name == onStock {
			time.Sleep(stockSaveTime)
		} else {
			time.Sleep(saveTime)
		}
		report("stop", time.Now()) // also a write
	}
}

// event is one line of a probe grain.
type event struct {
	what, identity, address, process string
	at                               int64
	epoch                            placement.Epoch
	leased                           bool
}

func (e event) activation() string { return e.address + "/" + e.process }

// fleet is a cluster of member processes, and a client in the test's process.
type fleet struct {
	t       testing.TB
	lookup  string
	servers *servers
	client  *cluster.Cluster
	members map[string]*memberProcess // by address

	mu     sync.Mutex
	events []event
}

type memberProcess struct {
	*proctest.Process
	address string
	stdin   io.Closer
}

func startFleet(t testing.TB, s *servers, lookup string) *fleet {
	f := &fleet{t: t, lookup: lookup, servers: s, members: map[string]*memberProcess{}}
	f.addMembers(3)
	f.client = startClient(t, lookup, s.config())
	return f
}

func (f *fleet) addMembers(count int) {
	lab := proctest.New(f.t)
	self, err := os.Executable()
	lab.Must(err)
	ready := make(chan *memberProcess, count)
	for range count {
		m := &memberProcess{Process: lab.Command("members", self)}
		cmd := m.Cmd
		cmd.Env = append(cmd.Env, memberVariable+"="+f.lookup+" "+strings.Join(f.servers.Servers, ","))
		if m.stdin, err = cmd.StdinPipe(); err != nil {
			f.t.Fatal(err)
		}
		cmd.Stdout = &child.Lines{OnLine: func(line string) {
			if address, ok := strings.CutPrefix(line, "ready "); ok {
				m.address = address
				ready <- m
				return
			}
			var e event
			if _, err := fmt.Sscan(line, &e.what, &e.at, &e.identity, &e.address, &e.process, &e.epoch, &e.leased); err != nil {
				f.t.Errorf("member printed %q: %v", line, err)
			}
			f.record(e)
		}}
		m.Start()
	}
	for range count {
		select {
		case m := <-ready:
			f.members[m.address] = m
		case <-time.After(proctest.Timeout):
			f.t.Fatal("a member did not start")
		}
	}
}

func (f *fleet) record(e event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = append(f.events, e)
}

// history returns the events in the order of time. All processes read the same clock.
func (f *fleet) history() []event {
	f.mu.Lock()
	defer f.mu.Unlock()
	slices.SortStableFunc(f.events, func(a, b event) int { return cmp.Compare(a.at, b.at) })
	return slices.Clone(f.events)
}

// running returns the start events of the activations that have not stopped on a member.
func (f *fleet) running(address string) map[string]event {
	starts := map[string]event{}
	for _, e := range f.history() {
		if e.address == address && e.what == "start" {
			starts[e.activation()] = e
		} else if e.what == "stop" {
			delete(starts, e.activation())
		}
	}
	return starts
}

// busiest returns the member with the most grains.
func (f *fleet) busiest() (busiest *memberProcess) {
	for address, m := range f.members {
		if busiest == nil || len(f.running(address)) > len(f.running(busiest.address)) {
			busiest = m
		}
	}
	return busiest
}

// findings counts what grains did although a later activation of their identity had started.
type findings struct {
	starts   int // activations in all
	overlaps int // activations that started before the previous one had stopped
	begins   int // handlers that began late
	writes   []event
}

// analyze returns the findings from a point in time on.
func (f *fleet) analyze(since time.Time) (r findings) {
	newest, stopped := map[string]string{}, map[string]bool{}
	for _, e := range f.history() {
		current, counts := newest[e.identity], e.at >= since.UnixNano()
		switch {
		case e.what == "start":
			newest[e.identity] = e.activation()
			if counts {
				r.starts++
			}
			if counts && current != "" && !stopped[current] {
				r.overlaps++
			}
		case !counts || e.activation() == current:
		case e.what == "begin":
			r.begins++
		default:
			r.writes = append(r.writes, e)
		}
		if e.what == "stop" {
			stopped[e.activation()] = true
		}
	}
	return r
}

// load calls each identity at a fixed rate, whether or not earlier calls have returned.
type load struct {
	stop  chan struct{}
	calls sync.WaitGroup

	mu       sync.Mutex
	answered map[string]time.Time // when the last call that succeeded was made
	made     int
	errs     []error
}

const identities = 24

func (f *fleet) startLoad(options ...cluster.GrainCallOption) *load {
	l := &load{stop: make(chan struct{}), answered: map[string]time.Time{}}
	call := func(identity string) {
		begin := time.Now()
		_, err := f.client.Request(identity, "probe", &emptypb.Empty{}, options...)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.made++
		if err != nil {
			l.errs = append(l.errs, err)
		} else if begin.After(l.answered[identity]) {
			l.answered[identity] = begin
		}
	}
	go func() {
		ticker := time.NewTicker(2 * handlerTime / identities)
		defer ticker.Stop()
		for i := 0; ; i++ {
			select {
			case <-ticker.C:
				l.calls.Go(func() { call(fmt.Sprint("grain-", i%identities)) })
			case l.stop <- struct{}{}:
				return
			}
		}
	}()
	f.t.Cleanup(l.end)
	l.awaitAnswers(f.t)
	return l
}

// awaitAnswers waits until every identity has answered a call that is made from now on.
func (l *load) awaitAnswers(t testing.TB) {
	t.Helper()
	since := time.Now()
	proctest.Await(t, "every identity answers", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, at := range l.answered {
			if at.Before(since) {
				return false
			}
		}
		return len(l.answered) == identities
	})
}

// end stops making calls. It may be called again.
func (l *load) end() {
	if _, ok := <-l.stop; ok {
		close(l.stop)
	}
}

// failures ends the load, waits for its calls, and returns their errors.
func (l *load) failures() []error {
	l.end()
	l.calls.Wait()
	return l.errs
}
