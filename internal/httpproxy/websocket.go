package httpproxy

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

// restartFrame is a close frame with code 1012, "service restart".
const restartFrame = "\x88\x02\x03\xf4"

// closeTimeout is how long a client that does not read can delay the close of its WebSocket.
const closeTimeout = 250 * time.Millisecond

// WithRestartCode wraps the hijacked connection of req, if req asks for a WebSocket. If restarting
// reports true when the result is closed, the client gets close code 1012 first. It gets none in
// the middle of a frame, or after another close frame.
func WithRestartCode(conn net.Conn, req *http.Request, restarting func() bool) net.Conn {
	if !strings.EqualFold(req.Header.Get("Upgrade"), "websocket") {
		return conn
	}
	return &webSocket{Conn: conn, restarting: restarting}
}

// webSocket is the server's end of a WebSocket.
type webSocket struct {
	net.Conn
	restarting func() bool

	mu           sync.Mutex // held during a write
	written      frameScanner
	hasAnnounced bool // nothing may follow the close frame, not even that of an outer wrapper
}

func (c *webSocket) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hasAnnounced {
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Write(p)
	c.written.scan(p[:n])
	return n, err
}

func (c *webSocket) Close() error {
	c.announceRestart()
	return c.Conn.Close()
}

func (c *webSocket) CloseWrite() error {
	c.announceRestart()
	return CloseWrite(c.Conn)
}

func (c *webSocket) announceRestart() {
	if !c.restarting() {
		return
	}
	// A deadline would not do, because a concurrent writer may set its own.
	timeout := time.AfterFunc(closeTimeout, func() { _ = c.Conn.Close() })
	defer timeout.Stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.written.mayClose() {
		c.written.closed, c.hasAnnounced = true, true
		_, _ = c.Conn.Write([]byte(restartFrame))
	}
}

// frameScanner finds the boundaries of the frames that a server sends (RFC 6455, section 5.2). The
// HTTP response may precede them.
type frameScanner struct {
	header  []byte // the start of the HTTP response, or of a frame's header
	payload uint64 // bytes that remain of the current frame
	closed  bool   // no frame may follow
}

func (s *frameScanner) mayClose() bool { return !s.closed && len(s.header) == 0 && s.payload == 0 }

func (s *frameScanner) scan(p []byte) {
	for len(p) > 0 && !s.closed {
		if s.payload > 0 {
			n := min(s.payload, uint64(len(p)))
			s.payload -= n
			p = p[n:]
			continue
		}
		s.header = append(s.header, p[0])
		p = p[1:]
		if s.header[0] == 'H' { // no valid frame begins with it
			s.scanResponse()
		} else if len(s.header) >= 2 {
			s.scanHeader()
		}
	}
}

func (s *frameScanner) scanResponse() {
	if bytes.HasSuffix(s.header, []byte("\r\n\r\n")) {
		s.closed = !bytes.HasPrefix(s.header, []byte("HTTP/1.1 101"))
		s.header = nil
	} else if len(s.header) > http.DefaultMaxHeaderBytes {
		s.closed = true
	}
}

func (s *frameScanner) scanHeader() {
	const opcodeMask, opcodeClose = 0x0f, 8
	switch length, extended := s.header[1], s.header[2:]; {
	case s.header[0]&opcodeMask == opcodeClose, length > 127: // a server must not mask a frame
		s.closed = true
	case length < 126:
		s.payload = uint64(length)
	case length == 126 && len(extended) == 2:
		s.payload = uint64(binary.BigEndian.Uint16(extended))
	case len(extended) == 8:
		s.payload = binary.BigEndian.Uint64(extended)
	default:
		return
	}
	s.header = s.header[:0]
}
