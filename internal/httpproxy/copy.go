package httpproxy

import (
	"io"
	"sync"
)

const smallBytes, largeBytes = 512, 32 << 10

var pool = sync.Pool{New: func() any { return new([largeBytes]byte) }}

// buffers is a pool of large buffers. It implements [net/http/httputil.BufferPool].
type buffers struct{}

// Get returns a buffer.
func (buffers) Get() []byte { return pool.Get().(*[largeBytes]byte)[:] }

// Put takes back a buffer that Get returned.
func (buffers) Put(b []byte) { pool.Put((*[largeBytes]byte)(b)) }

// copyIdle is like [io.Copy] for a connection that is idle most of the time. It waits with a small
// buffer, and borrows a large one only while the data keeps filling it.
func copyIdle(dst io.Writer, src io.Reader) (written int64, err error) {
	small := make([]byte, smallBytes)
	for buffer := small; ; {
		n, err := src.Read(buffer)
		if n > 0 {
			m, writeErr := dst.Write(buffer[:n])
			written += int64(m)
			if writeErr != nil {
				err = writeErr
			}
		}
		switch busy := n == len(buffer) && err == nil; {
		case busy && len(buffer) == smallBytes:
			buffer = buffers{}.Get()
		case !busy && len(buffer) == largeBytes:
			buffers{}.Put(buffer)
			buffer = small
		}
		if err == io.EOF {
			return written, nil
		} else if err != nil {
			return written, err
		}
	}
}
