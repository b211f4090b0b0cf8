package relay

import (
	"errors"
	"io"
)

// serverConn is an upgraded connection to the other server. Its methods keep [io.Copy] from holding
// two large buffers while it is idle.
type serverConn struct{ io.ReadWriteCloser }

func (c serverConn) ReadFrom(r io.Reader) (int64, error) { return copyIdle(c, r) }
func (c serverConn) WriteTo(w io.Writer) (int64, error)  { return copyIdle(w, c) }
func (c serverConn) CloseWrite() error                   { return CloseWrite(c.ReadWriteCloser) }

// CloseWrite half-closes conn, or returns [errors.ErrUnsupported].
func CloseWrite(conn io.Writer) error {
	if c, ok := conn.(interface{ CloseWrite() error }); ok {
		return c.CloseWrite()
	}
	return errors.ErrUnsupported
}
