package workload

import (
	"bufio"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

// Resource is the fenced resource that activations and lock holders write to. It rejects a write
// whose token is lower than one it has already accepted for the same name, unless it is unfenced.
// It records the writes in the order in which it decides them.
//
// It listens on a Unix socket, which is reachable from every network namespace and unaffected by
// network faults. A request is the line "NAME WRITER TOKEN VALUE", and the response is "accepted"
// or "refused". For [Resource.Counters], the requests are "load NAME TOKEN" and "store NAME WRITER
// TOKEN VALUE". The response to an accepted load is the value.
type Resource struct {
	// Counters holds the counters.
	Counters *CounterStore

	rec      *history.Recorder
	unfenced bool // accept older tokens too
	listener net.Listener
	group    sync.WaitGroup

	mu struct {
		sync.Mutex
		tokens map[string]uint64 // highest token, by identity or lock
		turns  map[string]int    // number of times that the token increased
		conns  map[net.Conn]bool // open connections
		closed bool
	}
}

// writersMax limits the number of connections to a resource.
const writersMax = 1000

// ListenResource returns a resource that listens on path. If unfenced is true, it accepts every
// write. The caller must close it.
func ListenResource(path string, rec *history.Recorder, unfenced bool) (*Resource, error) {
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("resource: %w", err)
	}
	r := &Resource{Counters: NewCounterStore(rec), rec: rec, unfenced: unfenced, listener: l}
	r.mu.tokens, r.mu.turns, r.mu.conns = map[string]uint64{}, map[string]int{}, map[net.Conn]bool{}
	r.group.Go(r.accept)
	return r, nil
}

func (r *Resource) accept() {
	for {
		c, err := r.listener.Accept()
		if err != nil {
			return
		}
		r.mu.Lock()
		full := r.mu.closed || len(r.mu.conns) >= writersMax
		if !full {
			r.mu.conns[c] = true
		}
		r.mu.Unlock()
		if full {
			_ = c.Close()
			continue
		}
		r.group.Go(func() { r.serve(c) })
	}
}

// serve handles one connection until it closes.
func (r *Resource) serve(c net.Conn) {
	defer func() {
		r.mu.Lock()
		delete(r.mu.conns, c)
		r.mu.Unlock()
		_ = c.Close()
	}()
	for lines := bufio.NewScanner(c); lines.Scan(); {
		answer, ok := r.respond(lines.Text())
		if !ok {
			return
		}
		if _, err := fmt.Fprintln(c, answer); err != nil {
			return
		}
	}
}

// The responses of a resource, other than a counter's value.
const accepted, refused = "accepted", "refused"

// respond handles one request. It returns false if the request is malformed.
func (r *Resource) respond(request string) (answer string, ok bool) {
	f, ok := strings.Fields(request), true
	number := func(i int) uint64 {
		n, err := strconv.ParseUint(f[i], 10, 64)
		ok = ok && err == nil
		return n
	}
	switch {
	case len(f) == 4:
		if token := number(2); ok && r.decide(history.Write{Resource: f[0], Writer: f[1], Token: token, Value: f[3]}) {
			return accepted, true
		}
	case len(f) == 3 && f[0] == "load":
		if value, err := r.Counters.Load(f[1], number(2)); err == nil {
			return strconv.FormatUint(value, 10), ok
		}
	case len(f) == 5 && f[0] == "store":
		if token, value := number(3), number(4); ok && r.Counters.Store(f[1], f[2], token, value) == nil {
			return accepted, true
		}
	default:
		ok = false
	}
	return refused, ok
}

// decide accepts or rejects a write, and records it.
func (r *Resource) decide(w history.Write) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	w.Accepted = r.unfenced || w.Token >= r.mu.tokens[w.Resource]
	if w.Token > r.mu.tokens[w.Resource] {
		r.mu.tokens[w.Resource] = w.Token
		r.mu.turns[w.Resource]++
	}
	r.rec.Record(history.Event{Write: &w})
	return w.Accepted
}

// Turns returns the number of successive owners that have written to the named resource.
func (r *Resource) Turns(resource string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.turns[resource]
}

// Close stops the listener and closes all connections.
func (r *Resource) Close() error {
	err := r.listener.Close()
	r.mu.Lock()
	r.mu.closed = true
	for c := range r.mu.conns {
		_ = c.Close()
	}
	r.mu.Unlock()
	r.group.Wait()
	return err
}
