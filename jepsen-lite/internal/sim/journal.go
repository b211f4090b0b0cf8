package sim

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"strconv"
	"sync"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// journal records the history of a run, and hashes its events and messages into a trace.
type journal struct {
	begin time.Time // virtual time at the start of the run

	mu       sync.Mutex // guards the fields below
	events   []history.Event
	ops      uint64    // the last operation number
	faults   uint64    // the last fault number
	messages uint64    // network messages so far
	trace    hash.Hash // identifies the run, for checking determinism
	line     []byte    // reusable buffer for the trace
	err      error     // first error in encoding an event
	onRecord func()    // may be nil
}

func newJournal() *journal {
	return &journal{begin: time.Now(), trace: sha256.New()}
}

// now returns the virtual time since the start of the run, in nanoseconds.
func (j *journal) now() int64 { return int64(time.Since(j.begin)) }

// Now implements workload.TimedJournal.
func (j *journal) Now() int64 { return j.now() }

// Record adds an event.
func (j *journal) Record(e history.Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	e.At = j.now()
	var err error
	if j.line, err = history.Append(j.line[:0], &e); err != nil && j.err == nil {
		j.err = err
	}
	j.events = append(j.events, e)
	j.trace.Write(j.line)
	if j.onRecord != nil {
		j.onRecord()
	}
}

// notifyOnRecord makes Record call f.
func (j *journal) notifyOnRecord(f func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.onRecord = f
}

// Invoke records the start of an operation and returns its ID.
func (j *journal) Invoke(c history.Call) uint64 {
	j.mu.Lock()
	j.ops++
	c.Op = j.ops
	j.mu.Unlock()
	j.Record(history.Event{Invoke: &c})
	return c.Op
}

// maxMessages limits the network messages of a run to five times what a healthy run sends.
const maxMessages = 1_000_000

// recordMessage adds a network message to the trace. It panics after maxMessages, because a buggy
// cluster may send messages forever.
func (j *journal) recordMessage(from, to string, bytes int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.messages++
	if j.messages > maxMessages {
		panic(fmt.Sprintf("%v: the run exceeded %d messages", time.Duration(j.now()), maxMessages))
	}
	j.line = strconv.AppendInt(j.line[:0], j.now(), 10)
	j.line = append(append(append(append(j.line, ' '), from...), ' '), to...)
	j.line = append(strconv.AppendInt(append(j.line, ' '), int64(bytes), 10), '\n')
	j.trace.Write(j.line)
}

// fault records the start of a fault, and returns a function that records its end.
func (j *journal) fault(f Fault) (end func()) {
	j.mu.Lock()
	j.faults++
	x := history.Fault{Fault: j.faults, Kind: string(f.Kind), Targets: f.Hosts, Detail: f.String()}
	j.mu.Unlock()
	j.Record(history.Event{Fault: &x})
	return func() {
		end := x
		end.Ends = true
		j.Record(history.Event{Fault: &end})
	}
}

// hash returns the hash of the trace so far, the state of the random generator, and the next mmap
// address.
func (j *journal) hash(chance uint64, mapped uintptr) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	fmt.Fprintln(j.trace, chance, mapped)
	return hex.EncodeToString(j.trace.Sum(nil)[:12])
}
