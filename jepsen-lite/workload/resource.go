package workload

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"

	"github.com/berth/berth/jepsen-lite/history"
)

// Resource is the fenced resource that activations and lock holders write to. It rejects a write
// whose token is lower than one it has already accepted for the same name, unless it is unfenced.
// It records the writes in the order in which it decides them.
//
// It listens on a Unix socket, which is reachable from every network namespace and unaffected by
// network faults. A request is the line "NAME WRITER TOKEN VALUE", and the response is "accepted"
// or "refused".
type Resource struct {
	rec      *history.Recorder
	unfenced bool
	listener net.Listener
	group    sync.WaitGroup

	mu struct {
		sync.Mutex
		tokens map[string]uint64
		turns  map[string]int // number of times that the token increased
		conns  map[net.Conn]bool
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
	r := &Resource{rec: rec, unfenced: unfenced, listener: l}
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
		f := strings.Fields(lines.Text())
		if len(f) != 4 {
			return
		}
		token, err := strconv.ParseUint(f[2], 10, 64)
		if err != nil {
			return
		}
		answer := "refused\n"
		if r.decide(history.Write{Resource: f[0], Writer: f[1], Token: token, Value: f[3]}) {
			answer = "accepted\n"
		}
		if _, err := c.Write([]byte(answer)); err != nil {
			return
		}
	}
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

// Writer is one process's connection to a [Resource]. It is safe for concurrent use.
type Writer struct {
	path string

	mu struct {
		sync.Mutex
		conn  net.Conn
		lines *bufio.Reader
		wrote uint64
	}
}

// NewWriter returns a writer for the resource at path.
func NewWriter(path string) *Writer { return &Writer{path: path} }

// Write sends a write on behalf of writer and reports whether the resource accepted it. After an
// error the outcome is unknown.
func (w *Writer) Write(resource, writer string, token uint64) (accepted bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.conn == nil {
		c, err := net.Dial("unix", w.path)
		if err != nil {
			return false, err
		}
		w.mu.conn, w.mu.lines = c, bufio.NewReader(c)
	}
	w.mu.wrote++
	_, err = fmt.Fprintf(w.mu.conn, "%s %s %d %s.%d\n", resource, writer, token, writer, w.mu.wrote)
	if err == nil {
		var answer string
		if answer, err = w.mu.lines.ReadString('\n'); err == nil {
			return answer == "accepted\n", nil
		}
	}
	_ = w.mu.conn.Close()
	w.mu.conn = nil
	return false, err
}

// Close closes the connection.
func (w *Writer) Close() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.conn == nil {
		return nil
	}
	err := w.mu.conn.Close()
	w.mu.conn = nil
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}
