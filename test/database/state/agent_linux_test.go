package state

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/internal/proctest"
)

// This file plays the agent's end of each link. The agent's own tests check the real one.

// frame is a line of the link.
type frame struct {
	N        uint64   `json:"n"`
	Op       string   `json:"op,omitempty"`
	Key      string   `json:"key,omitempty"`
	Identity string   `json:"identity,omitempty"`
	Epoch    string   `json:"epoch,omitempty"`
	At       int64    `json:"at,omitempty"`
	Keys     []string `json:"keys,omitempty"`
	TableID  string   `json:"tableId,omitempty"`

	ForRequest bool   `json:"forRequest,omitempty"`
	HasEnded   bool   `json:"hasEnded,omitempty"`
	Failures   int    `json:"failures,omitempty"`
	Failure    string `json:"failure,omitempty"`
	Error      string `json:"error,omitempty"`

	JobsAt         int64              `json:"jobsAt,omitempty"`
	Token          string             `json:"token,omitempty"`
	Attempt        int                `json:"attempt,omitempty"`
	IsHandlerError bool               `json:"isHandlerError,omitempty"`
	RetryAfterMs   *int64             `json:"retryAfterMs,omitempty"`
	TraceParent    string             `json:"traceparent,omitempty"`
	Report         *jobrow.Report     `json:"report,omitempty"`
	Amendments     []jobrow.Amendment `json:"amendments,omitempty"`
	Delivery       *jobrow.Delivery   `json:"delivery,omitempty"`
	Ack            *jobrow.Ack        `json:"ack,omitempty"`

	HasGoneBack bool   `json:"hasGoneBack,omitempty"`
	IsFailing   bool   `json:"isFailing,omitempty"`
	MissingRow  string `json:"missingRow,omitempty"`

	Scanned   int       `json:"scanned,omitempty"`
	Times     []int64   `json:"times,omitempty"`
	Mark      sweep.Row `json:"mark,omitzero"`
	IsWritten bool      `json:"isWritten,omitempty"`
}

// frameBytesMax has room for the report of a full header.
const frameBytesMax = 32 << 20

type hello struct {
	Secret, Kind, Table, TableID string
	Steps                        int
	HasDeadline, HasThreads      bool
	HasJobs, CanSweep            bool
	Jobs, StepNames              []string
	Policies                     map[string]map[string]any
}

// fakeAgent has the links of one kind, and the alarm of one of its keys. Its times are Unix
// milliseconds, and zero is none.
type fakeAgent struct {
	mu       sync.Mutex
	links    []*fakeLink // oldest first, including the closed ones
	calls    []frame     // of the States, including those that have failed
	replies  map[string]func(*fakeLink, frame) frame
	at       int64
	running  map[*int64]bool // for each call of the alarm, the earliest time that was set since it began
	endedMax uint64
}

// fakeAgents has the agent for each kind that a row has to itself. Any other kind may always serve.
var fakeAgents sync.Map

func newFakeAgent(kind string) *fakeAgent {
	a := &fakeAgent{replies: map[string]func(*fakeLink, frame) frame{}, running: map[*int64]bool{}}
	fakeAgents.Store(kind, a)
	return a
}

// linkURL returns the value of $BERTH_LINK_URL. The listener lasts as long as the tests.
var linkURL = sync.OnceValue(func() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go serveLink(conn)
		}
	}()
	return "tcp://" + listener.Addr().String() + "/secret?policies"
})

type fakeLink struct {
	hello
	conn   net.Conn
	closed chan struct{}

	mu      sync.Mutex
	replies []chan frame // by the number of the call
}

func serveLink(conn net.Conn) {
	l := &fakeLink{conn: conn, closed: make(chan struct{})}
	defer close(l.closed)
	defer conn.Close()
	lines := bufio.NewScanner(conn)
	lines.Buffer(nil, frameBytesMax)
	if !lines.Scan() || json.Unmarshal(lines.Bytes(), &l.hello) != nil || l.Secret != "secret" {
		return
	}
	a := &fakeAgent{}
	if known, ok := fakeAgents.Load(l.Kind); ok {
		a = known.(*fakeAgent)
	}
	a.mu.Lock()
	a.links = append(a.links, l)
	a.mu.Unlock()

	for lines.Scan() {
		var f frame
		if json.Unmarshal(lines.Bytes(), &f) != nil {
			return
		}
		if f.Op == "" {
			l.mu.Lock()
			l.replies[f.N] <- f
			l.mu.Unlock()
			continue
		}
		if f.Op == "stored" { // it has no reply, and is recorded before any later frame
			a.handle(l, f)
			continue
		}
		go func() {
			reply := a.handle(l, f)
			reply.N = f.N
			l.send(reply)
		}()
	}
}

func (l *fakeLink) send(f frame) { _ = json.NewEncoder(l.conn).Encode(f) }

// call sends a call, and returns its number and its reply.
func (l *fakeLink) call(f frame) (uint64, <-chan frame) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f.N = uint64(len(l.replies))
	l.replies = append(l.replies, make(chan frame, 1))
	l.send(f)
	return f.N, l.replies[f.N]
}

func (a *fakeAgent) handle(l *fakeLink, call frame) frame {
	a.mu.Lock()
	a.calls = append(a.calls, call)
	if reply := a.replies[call.Op]; reply != nil {
		a.mu.Unlock()
		return reply(l, call)
	}
	defer a.mu.Unlock()
	switch epoch, _ := strconv.ParseUint(call.Epoch, 10, 64); call.Op {
	case "serve":
		return frame{Epoch: fmt.Sprint(a.endedMax)}
	case "check":
		return frame{HasEnded: epoch == a.endedMax}
	case "alarm": // it only moves earlier
		at := earlier(call.At, call.JobsAt)
		a.at = earlier(a.at, at)
		for since := range a.running {
			*since = earlier(*since, at)
		}
	}
	return frame{}
}

// replyTo replaces the handling of a type of call, unless reply is nil.
func (a *fakeAgent) replyTo(op string, reply func(*fakeLink, frame) frame) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.replies[op] = reply
}

// awaitLink returns the nth link of the kind, counted from 1.
func (a *fakeAgent) awaitLink(t testing.TB, n int) (l *fakeLink) {
	t.Helper()
	proctest.Await(t, "the State has opened no link", func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.links) >= n {
			l = a.links[n-1]
		}
		return l != nil
	})
	return l
}

// callsOf returns the States' calls of one type.
func (a *fakeAgent) callsOf(op string) (calls []frame) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, call := range a.calls {
		if call.Op == op {
			calls = append(calls, call)
		}
	}
	return calls
}

// beginAlarm returns the function that applies the reply to a call which has succeeded.
func (a *fakeAgent) beginAlarm() (succeed func(next int64)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	since := new(int64)
	a.running[since] = true
	return func(next int64) {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.at = earlier(next, *since)
	}
}

func (a *fakeAgent) alarm() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.at
}

func (a *fakeAgent) setEnded(epoch uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.endedMax = epoch
}

func earlier(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// The faults of the agent.

func noLeader(*fakeLink, frame) frame { return frame{Error: "no leader"} }

func breaksLink(l *fakeLink, _ frame) frame {
	_ = l.conn.Close()
	return frame{}
}
