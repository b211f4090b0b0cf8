package streams

import (
	"errors"
	"io"
	"math"
	"sync/atomic"

	"github.com/libp2p/go-yamux/v5"
)

// This file has the limits on memory. A stream's window is how much data the peer may send before the stream
// is read. It begins at 256 KiB, and yamux doubles it while the reader is fast enough to wait for round trips.

const (
	// streamsMax is how many streams a dialer opens on one connection. It then makes another connection.
	streamsMax = 1000
	// windowMax is the largest window. It allows about the rate of a TCP connection with Linux's defaults.
	windowMax = 8 << 20
	// growthMax is how much the windows of one connection may have grown together.
	growthMax = 128 << 20

	// frameBytesMax fits a frame into one TLS record.
	//
	// Do not raise it. When yamux v5.1.0 doubles a window, it omits the credit for the data that was just read:
	// half of the old window, and up to a frame more. If those extra frames add up to 128 KiB before the window
	// has reached windowMax, the stream stalls.
	frameBytesMax    = 16 << 10
	frameHeaderBytes = 12
	frameDataMax     = frameBytesMax - frameHeaderBytes
)

var errNoGrowth = errors.New("the windows of the connection have reached their limit")

// yamuxConfig returns the settings for one end of a connection.
func yamuxConfig(acceptsStreams bool) *yamux.Config {
	c := yamux.DefaultConfig()
	// Package deadconn detects a dead host. A timeout here would also end the requests of a peer that only
	// pauses.
	c.EnableKeepAlive = false
	c.ConnectionWriteTimeout = math.MaxInt64
	// A server also counts the streams that the dialer has closed, until it has closed them too.
	c.AcceptBacklog = 2 * streamsMax
	c.MaxIncomingStreams = 0
	if acceptsStreams {
		c.MaxIncomingStreams = 2 * streamsMax
	}
	c.MaxStreamWindowSize, c.MaxMessageSize = windowMax, frameBytesMax
	c.ReadBufSize = 0 // crypto/tls has a buffer
	c.LogOutput = io.Discard
	return c
}

// window is the [yamux.MemoryManager] of one stream.
type window struct {
	total *atomic.Int64 // the growth of all windows of the connection
	grown atomic.Int64
}

// ReserveMemory grants the initial window, which has the highest priority, and growth up to growthMax.
func (w *window) ReserveMemory(size int, priority uint8) error {
	if priority == math.MaxUint8 {
		return nil
	}
	if w.total.Add(int64(size)) > growthMax {
		w.total.Add(-int64(size))
		return errNoGrowth
	}
	w.grown.Add(int64(size))
	return nil
}

// ReleaseMemory does nothing, because a window never shrinks.
func (w *window) ReleaseMemory(int) {}

// Done is called when the stream has ended.
func (w *window) Done() { w.total.Add(-w.grown.Swap(0)) }
