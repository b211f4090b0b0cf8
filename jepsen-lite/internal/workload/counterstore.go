package workload

import (
	"fmt"
	"strconv"
	"sync"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient/fence"
	"github.com/berth/berth/placement"
)

// CounterDatabase is where members keep the values of counters. [CounterStore] implements it in
// memory, and [Writer] through a [Resource].
type CounterDatabase interface {
	// Load returns a counter's value. If token is not zero, it raises the counter's fence to token
	// in the same step.
	Load(name string, token uint64) (uint64, error)
	// Store overwrites a counter's value, unless token is stale.
	Store(name, writer string, token, value uint64) error
}

// CounterStore is a fenced database of counters. It records each write, in the order in which it
// decides them. It is safe for concurrent use.
type CounterStore struct {
	rec TimedJournal

	mu           sync.Mutex
	counters     map[string]*storedCounter
	timersClosed bool // see CloseTimers
}

type storedCounter struct {
	guard  fence.Guard
	value  uint64
	writer string // of the last write since ResetWriters
}

// NewCounterStore returns a store in which every counter is zero.
func NewCounterStore(rec TimedJournal) *CounterStore {
	return &CounterStore{rec: rec, counters: map[string]*storedCounter{}}
}

func (s *CounterStore) counterLocked(name string) *storedCounter {
	if s.counters[name] == nil {
		s.counters[name] = &storedCounter{}
	}
	return s.counters[name]
}

// Load implements [CounterDatabase].
func (s *CounterStore) Load(name string, token uint64) (value uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.counterLocked(name)
	if token != 0 {
		err = c.guard.Check(placement.Epoch(token))
	}
	return c.value, err
}

// Store implements [CounterDatabase].
func (s *CounterStore) Store(name, writer string, token, value uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timersClosed && history.IsTimer(name) {
		return errTimersClosed
	}
	c := s.counterLocked(name)
	err := c.guard.Check(placement.Epoch(token))
	if err == nil {
		c.value, c.writer = value, writer
	}
	s.rec.Record(history.Event{Write: &history.Write{
		Resource: name, Writer: writer, Token: token, Accepted: err == nil, Value: strconv.FormatUint(value, 10),
	}})
	return err
}

// ResetWriters clears the last writer of each counter. Call it when the faults have ended.
func (s *CounterStore) ResetWriters() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.counters {
		c.writer = ""
	}
}

// MissingProgress lists the conditions not met since ResetWriters: every always-on counter
// must run, and the rebalancer must give each member one of them.
func (s *CounterStore) MissingProgress(members []string) (list []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	owners := map[string]bool{}
	for _, id := range alwaysOnCounters(len(members)) {
		writer := s.counterLocked(id.String()).writer
		owners[writer] = true
		if writer == "" {
			list = append(list, fmt.Sprintf("the always-on identity %v runs", id))
		}
	}
	for _, m := range members {
		if !owners[m] {
			list = append(list, "the rebalancer gives "+m+" an always-on identity")
		}
	}
	return list
}
