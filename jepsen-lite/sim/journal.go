package sim

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"strconv"
	"sync"
	"time"

	"github.com/berth/berth/jepsen-lite/history"
)

// journal is the history of a run, and the hash of everything that happened in it.
type journal struct {
	begin time.Time

	mu     sync.Mutex
	events []history.Event
	ops    uint64
	faults uint64
	passes uint64
	trace  hash.Hash
	line   []byte // of the trace, used again
	err    error  // of the test itself
}

func newJournal() *journal {
	return &journal{begin: time.Now(), trace: sha256.New()}
}

// now is the moment of the run.
func (j *journal) now() int64 { return int64(time.Since(j.begin)) }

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
}

// Invoke begins an operation.
func (j *journal) Invoke(c history.Call) uint64 {
	j.mu.Lock()
	j.ops++
	c.Op = j.ops
	j.mu.Unlock()
	j.Record(history.Event{Invoke: &c})
	return c.Op
}

// passesMax bounds what goes over the network in one run: five times as much as in any that is well.
const passesMax = 1_000_000

// passed notes what went over the network. What is broken may talk without end: that ends the process.
func (j *journal) passed(from, to string, bytes int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.passes++; j.passes > passesMax {
		panic(fmt.Sprintf("%v: after %d messages they still talk", time.Duration(j.now()), passesMax))
	}
	j.line = strconv.AppendInt(j.line[:0], j.now(), 10)
	j.line = append(append(append(append(j.line, ' '), from...), ' '), to...)
	j.line = append(strconv.AppendInt(append(j.line, ' '), int64(bytes), 10), '\n')
	j.trace.Write(j.line)
}

// fault notes the beginning of a fault, and returns what notes its end.
func (j *journal) fault(f Fault) (over func()) {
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

// hash is that of everything so far, of the state of what is random, and of where files are mapped.
func (j *journal) hash(chance uint64, mapped uintptr) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	fmt.Fprintln(j.trace, chance, mapped)
	return hex.EncodeToString(j.trace.Sum(nil)[:12])
}
