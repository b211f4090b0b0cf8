package agentload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/workload"
)

// The values of the agent's flags. Each agent needs its own network namespace.
const (
	Upstream = "127.0.0.1:3000"
	Route    = history.CounterKind + "=/" + history.CounterKind + "/{key}"
	Hooks    = "/berth"
)

const (
	// holdInterval is how often the service records its holds. A shorter overlap can go undetected.
	holdInterval = 25 * time.Millisecond
	// slowExit is how long a process keeps its counters after SIGTERM or a crash. It is longer than a
	// handover, and at most half of the lease.
	slowExit = time.Second
)

// Config configures one process of the service.
type Config struct {
	Name  string // of its agent
	Hooks bool
	// Resource, Dir and Start are as in [workload.MemberConfig].
	Resource, Dir string
	Start         int64
	// Inherited is set only for the child of a [Crash]. It has the epoch of each of its counters.
	Inherited map[string]uint64
}

// Arg returns the argument for [Serve], which must be the last on the command line.
func (c Config) Arg() string {
	b, _ := json.Marshal(c) // cannot fail for these types
	return string(b)
}

type service struct {
	Config
	journal  workload.TimedJournal
	database workload.CounterDatabase

	mu          sync.Mutex
	counters    map[string]*counter // by identity
	agentPaused bool
	onFailure   func() // if set, the deactivate hook calls it and fails
}

type counter struct {
	epoch, value uint64
	heldFrom     int64 // start of the unrecorded part of the hold; zero before the first request
}

// Serve runs the service until ctx is done, and then saves its counters.
func Serve(ctx context.Context, arg string) (err error) {
	s := &service{counters: map[string]*counter{}}
	if err := json.Unmarshal([]byte(arg), &s.Config); err != nil {
		return fmt.Errorf("parse the service's configuration: %w", err)
	}
	file, err := workload.NewFile(s.Dir, s.Name, s.Start)
	if err != nil {
		return err
	}
	writer := workload.NewWriter(s.Resource)
	defer func() { err = errors.Join(err, writer.Close(), file.Close()) }()
	s.journal, s.database = file, writer
	if s.Inherited != nil {
		return s.outliveParent()
	}
	server := &http.Server{Addr: Upstream, Handler: s.handler()}
	serving, fail := context.WithCancelCause(ctx)
	go func() { fail(server.ListenAndServe()) }()
	for ctxtime.Wait(serving, holdInterval) {
		s.each(s.work)
	}
	if ctx.Err() == nil {
		return context.Cause(serving)
	}
	s.workUntil(s.journal.Now() + int64(slowExit))
	s.each(s.save)
	return server.Close()
}

func (s *service) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /"+history.CounterKind+"/{key}", s.serveIncrement)
	mux.HandleFunc("POST "+Hooks+"/{hook}", s.serveHook)
	mux.HandleFunc("POST /"+Crash, s.crash)
	mux.HandleFunc("POST /"+FailHook, s.failHook)
	mux.HandleFunc("POST /"+AgentPaused, s.expectPause)
	return mux
}

// serveIncrement responds with the agent's name and the stored value. Status 409 indicates that the
// agent has not activated the counter.
func (s *service) serveIncrement(w http.ResponseWriter, req *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := req.Header.Get("Berth-Identity")
	epoch, err := strconv.ParseUint(req.Header.Get("Berth-Epoch"), 10, 64)
	loaded := s.counters[id] != nil && s.counters[id].epoch == epoch
	if err != nil || (s.Hooks && !loaded) {
		http.Error(w, fmt.Sprintf("%s has not activated %q under epoch %d", s.Name, id, epoch), http.StatusConflict)
		return
	}
	if !loaded {
		err = s.load(id, epoch)
	}
	if err == nil {
		err = s.increment(id, s.counters[id])
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	c := s.counters[id]
	if c.heldFrom == 0 {
		c.heldFrom = s.journal.Now()
	}
	_, _ = fmt.Fprintln(w, s.Name, c.value)
}

func (s *service) serveHook(w http.ResponseWriter, req *http.Request) {
	var body struct {
		Kind, Key string
		Epoch     uint64 `json:",string"`
		Save      bool
	}
	err := json.NewDecoder(req.Body).Decode(&body)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch id := body.Kind + "/" + body.Key; {
	case err != nil:
	case req.PathValue("hook") == "activate":
		err = s.load(id, body.Epoch)
	case req.PathValue("hook") == "deactivate":
		err = s.drop(id, body.Save)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

// workUntil keeps the counters until a time on the journal's clock. It records no hold after that time,
// however late it wakes.
func (s *service) workUntil(end int64) {
	for s.journal.Now() < end {
		time.Sleep(holdInterval)
		s.each(func(id string, c *counter) { s.recordHold(id, c, min(end, s.journal.Now())) })
	}
}

// each calls do for each counter with s.mu held, which all the following methods need.
func (s *service) each(do func(id string, c *counter)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, c := range s.counters {
		do(id, c)
	}
}

// work is a counter's background task. Beside a paused agent it writes, which only the fence can stop.
func (s *service) work(id string, c *counter) {
	s.recordHold(id, c, s.journal.Now())
	if s.agentPaused && c.heldFrom != 0 {
		s.save(id, c)
	}
}

func (s *service) recordHold(id string, c *counter, to int64) {
	if s.agentPaused || c.heldFrom == 0 || to <= c.heldFrom {
		return
	}
	s.journal.Record(history.Event{Hold: &history.Hold{Identity: id, Member: s.Name, Epoch: c.epoch, From: c.heldFrom, To: to}})
	c.heldFrom = to
}

func (s *service) load(id string, epoch uint64) error {
	value, err := s.database.Load(id, epoch)
	if err == nil {
		s.counters[id] = &counter{epoch: epoch, value: value}
	}
	return err
}

func (s *service) increment(id string, c *counter) error {
	err := s.database.Store(id, s.Name, c.epoch, c.value+1)
	if err == nil {
		c.value++
	}
	return err
}

// save makes a write that no client has requested. The history has its outcome.
func (s *service) save(id string, c *counter) { _ = s.increment(id, c) }

func (s *service) drop(id string, save bool) error {
	c := s.counters[id]
	if c == nil {
		return nil
	}
	if s.onFailure != nil {
		s.onFailure()
		return errors.New("injected failure")
	}
	if save {
		s.save(id, c)
	}
	s.recordHold(id, c, s.journal.Now())
	delete(s.counters, id)
	return nil
}
