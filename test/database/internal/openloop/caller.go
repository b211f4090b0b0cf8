package openloop

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	// requestTimeout is how long a caller waits for a response. It does not retry.
	requestTimeout = 20 * time.Second
	// idleMax makes the caller give up an idle connection before a server or an agent closes it.
	idleMax = 5 * time.Second
)

// StatusError is a response whose status is not 200.
type StatusError int

func (e StatusError) Error() string { return fmt.Sprint("status ", int(e)) }

// caller sends the writes. It shares the processors with the service, and http.Transport would run
// three more goroutines for each request that waits.
type caller struct {
	mu   sync.Mutex
	idle map[string][]*callerConn // by address; the most recently used is last
}

type callerConn struct {
	net.Conn
	reader    *bufio.Reader
	idleSince time.Time
}

func (c *caller) post(address, path string) error {
	deadline := time.Now().Add(requestTimeout)
	conn, err := c.take(address, deadline)
	if err != nil {
		return err
	}
	_ = conn.SetDeadline(deadline) // if it is closed, the write fails
	resp, err := conn.post(path)
	if err != nil || resp.Close {
		_ = conn.Close()
	} else {
		c.keep(address, conn)
	}
	if err == nil && resp.StatusCode != http.StatusOK {
		return StatusError(resp.StatusCode)
	}
	return err
}

func (c *callerConn) post(path string) (*http.Response, error) {
	if _, err := fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: carts\r\nContent-Length: 0\r\n\r\n", path); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return resp, err
}

func (c *caller) take(address string, deadline time.Time) (*callerConn, error) {
	if conn := c.pop(address); conn != nil {
		if time.Since(conn.idleSince) < idleMax {
			return conn, nil
		}
		_ = conn.Close()
	}
	conn, err := (&net.Dialer{Deadline: deadline, KeepAlive: -1}).Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return &callerConn{Conn: conn, reader: bufio.NewReaderSize(conn, 512)}, nil
}

// pop returns an idle connection, or nil.
func (c *caller) pop(address string) *callerConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	idle := c.idle[address]
	if len(idle) == 0 {
		return nil
	}
	c.idle[address] = idle[:len(idle)-1]
	return idle[len(idle)-1]
}

func (c *caller) keep(address string, conn *callerConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idle == nil {
		c.idle = map[string][]*callerConn{}
	}
	conn.idleSince = time.Now()
	c.idle[address] = append(c.idle[address], conn)
}

// closeIdle closes the idle connections to each address that matches.
func (c *caller) closeIdle(matches func(address string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for address, idle := range c.idle {
		if !matches(address) {
			continue
		}
		for _, conn := range idle {
			_ = conn.Close()
		}
		delete(c.idle, address)
	}
}

func (c *caller) closeAllIdle() { c.closeIdle(func(string) bool { return true }) }
