package workload

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// Writer is one process's connection to a [Resource]. It is safe for concurrent use.
type Writer struct {
	path  string
	wrote atomic.Uint64

	mu struct {
		sync.Mutex
		conn  net.Conn
		lines *bufio.Reader
	}
}

// NewWriter returns a writer for the resource at path.
func NewWriter(path string) *Writer { return &Writer{path: path} }

// Write sends a write on behalf of writer and reports whether the resource accepted it. After an
// error the outcome is unknown.
func (w *Writer) Write(resource, writer string, token uint64) (bool, error) {
	answer, err := w.request("%s %s %d %s.%d", resource, writer, token, writer, w.wrote.Add(1))
	return answer == accepted, err
}

// errRefused is the error for a load or a store with a stale token.
var errRefused = errors.New("the token is stale")

// Load implements [CounterDatabase].
func (w *Writer) Load(name string, token uint64) (uint64, error) {
	answer, err := w.request("load %s %d", name, token)
	if err != nil || answer == refused {
		return 0, cmp.Or(err, errRefused)
	}
	return strconv.ParseUint(answer, 10, 64)
}

// Store implements [CounterDatabase].
func (w *Writer) Store(name, writer string, token, value uint64) error {
	answer, err := w.request("store %s %s %d %d", name, writer, token, value)
	if err == nil && answer != accepted {
		return errRefused
	}
	return err
}

// request sends one line and returns the response.
func (w *Writer) request(format string, args ...any) (answer string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.conn == nil {
		c, err := net.Dial("unix", w.path)
		if err != nil {
			return "", err
		}
		w.mu.conn, w.mu.lines = c, bufio.NewReader(c)
	}
	if _, err = fmt.Fprintf(w.mu.conn, format+"\n", args...); err == nil {
		if answer, err = w.mu.lines.ReadString('\n'); err == nil {
			return strings.TrimSuffix(answer, "\n"), nil
		}
	}
	_ = w.mu.conn.Close()
	w.mu.conn = nil
	return "", err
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
