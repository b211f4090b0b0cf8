//go:build linux

package bench

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// lightCaller sends the writes of an open loop. It shares the processors with the service, and
// http.Transport would run three more goroutines for each request that waits.
type lightCaller struct {
	mu   sync.Mutex
	idle map[string][]*callerConn // by address
}

type callerConn struct {
	net.Conn
	reader *bufio.Reader
}

// post is like send for a write.
func (c *lightCaller) post(address, key string, items int) error {
	deadline := time.Now().Add(client.Timeout)
	conn, err := c.take(address, deadline)
	if err != nil {
		return err
	}
	_ = conn.SetDeadline(deadline) // if it is closed, the write fails
	resp, err := conn.post(key, items)
	if err != nil || resp.Close {
		_ = conn.Close()
	} else {
		c.keep(address, conn)
	}
	if err == nil && resp.StatusCode != http.StatusOK {
		return statusError(resp.StatusCode)
	}
	return err
}

func (c *callerConn) post(key string, items int) (*http.Response, error) {
	if _, err := fmt.Fprintf(c, "POST /%s?%d HTTP/1.1\r\nHost: carts\r\nContent-Length: 0\r\n\r\n", key, items); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return nil, err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	return resp, err
}

func (c *lightCaller) take(address string, deadline time.Time) (*callerConn, error) {
	c.mu.Lock()
	if idle := c.idle[address]; len(idle) > 0 {
		defer c.mu.Unlock()
		c.idle[address] = idle[:len(idle)-1]
		return idle[len(idle)-1], nil
	}
	c.mu.Unlock()
	conn, err := (&net.Dialer{Deadline: deadline, KeepAlive: -1}).Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return &callerConn{conn, bufio.NewReaderSize(conn, 512)}, nil
}

func (c *lightCaller) keep(address string, conn *callerConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.idle == nil {
		c.idle = map[string][]*callerConn{}
	}
	c.idle[address] = append(c.idle[address], conn)
}

// closeIdle closes the idle connections to a process. The caller would not notice if that exits.
func (c *lightCaller) closeIdle(p *instance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.idle[p.address] {
		_ = conn.Close()
	}
	delete(c.idle, p.address)
}
