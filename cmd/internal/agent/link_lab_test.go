//go:build linux

package agent

import (
	"bufio"
	"cmp"
	"encoding/json"
	"net"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/berth/berth/cmd/internal/agent/link"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/placement"
)

// fakeState is the library's end of a link. It records the agent's calls as events, such as
// "worker deadline 42".
type fakeState struct {
	lab  *lab
	name string
	conn net.Conn

	mu      sync.Mutex
	lastN   uint64
	replies map[uint64]chan link.Frame
}

// stateHandler returns the reply to a call of the agent. It runs in its own goroutine.
type stateHandler func(s *fakeState, call link.Frame) link.Frame

func noDeadline(*fakeState, link.Frame) link.Frame { return link.Frame{} }

var docState = link.Hello{Kind: "doc", Table: "berth_state", TableID: "7", HasDeadline: true}

// newLinkAgent prepares an agent without hooks, whose service records the epoch of each key.
func (l *lab) newLinkAgent(name string, epochs *sync.Map) *labAgent {
	a := l.newAgent(name)
	a.config.Hooks = ""
	a.serve = func(_ http.ResponseWriter, req *http.Request) {
		epoch, _ := strconv.ParseUint(req.Header.Get(headerEpoch), 10, 64)
		epochs.Store(path.Base(req.URL.Path), placement.Epoch(epoch))
	}
	return a
}

// activate sends a request for a key, and returns a frame with that key and its epoch.
func (a *labAgent) activate(epochs *sync.Map, key string) link.Frame {
	a.want(http.StatusOK, "PUT", "/docs/"+key)
	epoch, _ := epochs.Load(key)
	return link.Frame{Key: key, Epoch: epoch.(placement.Epoch)}
}

// openState opens a link, with the right secret unless hello has one.
func (a *labAgent) openState(name string, hello link.Hello, handle stateHandler) *fakeState {
	env := a.process.Load().env
	address, err := url.Parse(strings.TrimPrefix(env[len(env)-1], link.Variable+"="))
	if err != nil {
		a.lab.Fatal(err)
	}
	conn, err := a.lab.dialFrom(a.name)(a.lab.Context(), "tcp", address.Host)
	if err != nil {
		a.lab.Fatal(err)
	}
	if hello.Secret == "" {
		hello.Secret = address.Path[1:]
	}
	s := &fakeState{lab: a.lab, name: name, conn: conn, replies: map[uint64]chan link.Frame{}}
	s.send(hello)
	go s.read(handle)
	time.Sleep(10 * time.Millisecond)
	return s
}

// startWithState starts an agent whose service opens a State before it is ready.
func (a *labAgent) startWithState(hello link.Hello, handle stateHandler) *fakeState {
	a.searchTime = time.Second // delays the join
	a.launch()
	a.lab.await("the service", func() bool { return a.process.Load() != nil })
	return a.openState(a.name, hello, handle)
}

func (s *fakeState) send(frame any) { _ = json.NewEncoder(s.conn).Encode(frame) }

func (s *fakeState) read(handle stateHandler) {
	defer s.lab.record(s.name, "closed")
	for lines := bufio.NewScanner(s.conn); lines.Scan(); {
		var f link.Frame
		_ = json.Unmarshal(lines.Bytes(), &f)
		if f.Op == "" {
			s.mu.Lock()
			s.replies[f.N] <- f
			s.mu.Unlock()
			continue
		}
		if strings.HasPrefix(f.Identity, "berth-steps-") {
			if f.Op == link.OpWriteMark {
				s.lab.steps.Store(&f.Mark)
			}
			go s.send(link.Frame{N: f.N, IsWritten: true, Mark: *cmp.Or(s.lab.steps.Load(), &sweep.Row{})})
			continue
		}
		// Each agent checks the table's mark for a restore. The table is always new, and the tests count no such call.
		if f.Op == link.OpReadMark || f.Op == link.OpWriteMark {
			go s.send(link.Frame{N: f.N, IsWritten: true})
			continue
		}
		s.lab.record(s.name, f.Op, f.Key)
		if f.Op == "stop" {
			continue
		}
		go func() {
			reply := handle(s, f)
			reply.N = f.N
			s.send(reply)
		}()
	}
}

func (s *fakeState) call(op string, f link.Frame) link.Frame {
	replies := make(chan link.Frame, 1)
	s.mu.Lock()
	s.lastN++
	f.Op, f.N = op, s.lastN
	s.replies[f.N] = replies
	s.mu.Unlock()
	s.send(f)
	select {
	case reply := <-replies:
		return reply
	case <-time.After(time.Minute):
		return link.Frame{Error: "no reply"}
	}
}

// want makes a call, whose error must contain a text, or be empty like that.
func (s *fakeState) want(failure, op string, f link.Frame) link.Frame {
	s.lab.Helper()
	reply := s.call(op, f)
	if !strings.Contains(reply.Error, failure) || (failure == "" && reply.Error != "") {
		s.lab.Errorf("%s of %s: got the error %q, want %q", op, s.name, reply.Error, failure)
	}
	return reply
}

var forRequest = link.Frame{TableID: docState.TableID, ForRequest: true}

func (s *fakeState) setAlarm(key link.Frame, in time.Duration) {
	s.lab.Helper()
	key.At = millisIn(in)
	s.want("", link.OpAlarm, key)
}
