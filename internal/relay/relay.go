// Package relay copies the bytes of connections that are idle most of the time, such as WebSockets.
// [io.Copy] holds a 32 KiB buffer while it waits, so a proxy needs 64 KiB for each idle connection.
// [Copy] waits with a small buffer, and borrows a large one only while the data keeps filling it.
package relay

import (
	"io"
	"sync"
)

const smallBytes, largeBytes = 2 << 10, 32 << 10

var pool = sync.Pool{New: func() any { return new([largeBytes]byte) }}

// Buffers is a pool of large buffers. It implements [net/http/httputil.BufferPool].
type Buffers struct{}

// Get returns a buffer.
func (Buffers) Get() []byte { return pool.Get().(*[largeBytes]byte)[:] }

// Put takes back a buffer that Get returned.
func (Buffers) Put(b []byte) { pool.Put((*[largeBytes]byte)(b)) }

// Copy is like [io.Copy], but uses only Read and Write, so it can implement ReadFrom and WriteTo.
func Copy(dst io.Writer, src io.Reader) (written int64, err error) {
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
			buffer = Buffers{}.Get()
		case !busy && len(buffer) == largeBytes:
			Buffers{}.Put(buffer)
			buffer = small
		}
		if err == io.EOF {
			return written, nil
		} else if err != nil {
			return written, err
		}
	}
}
