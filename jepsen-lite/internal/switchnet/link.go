package switchnet

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// Limits for the fields of a [Link].
const (
	// DelayMax is the maximum Delay and Jitter.
	DelayMax = 10 * time.Second
	// RateMin is the minimum BytesPerSecond. At that rate a full frame takes half a second.
	RateMin = 3000
	// PartsMax is the value of Loss, Duplicate and Reorder that means every frame.
	PartsMax = 10_000
)

// Link describes one direction of the connection between two hosts. The zero value is a link
// without faults.
type Link struct {
	// Cut drops all frames.
	Cut bool
	// Delay is the latency of a frame. Jitter is the maximum deviation from it, up or down.
	Delay, Jitter time.Duration
	// Loss, Duplicate and Reorder are how many frames in 10,000 are dropped, delivered twice, or
	// overtaken by later frames.
	Loss, Duplicate, Reorder uint32
	// BytesPerSecond limits the bandwidth; zero means unlimited. A frame that would be queued for
	// more than 250ms is dropped.
	BytesPerSecond int
	// MTU, if not zero, is the size of the largest IP packet that passes. The sender of a larger one
	// is not notified.
	MTU uint16
	// PortsClosed drops the TCP segments to all ports below the ephemeral range, as a firewall at the
	// destination does. The destination's own outgoing connections still work.
	PortsClosed bool
}

// Validate returns an error that lists every invalid field.
func (l Link) Validate() error {
	var errs []error
	length := func(name string, d time.Duration) {
		if d < 0 || d > DelayMax {
			errs = append(errs, fmt.Errorf("%s %v: must be between 0 and %v", name, d, DelayMax))
		}
	}
	parts := func(name string, n uint32) {
		if n > PartsMax {
			errs = append(errs, fmt.Errorf("%s %d: must be between 0 and %d", name, n, PartsMax))
		}
	}
	length("Delay", l.Delay)
	length("Jitter", l.Jitter)
	parts("Loss", l.Loss)
	parts("Duplicate", l.Duplicate)
	parts("Reorder", l.Reorder)
	if l.BytesPerSecond != 0 && l.BytesPerSecond < RateMin {
		errs = append(errs, fmt.Errorf("BytesPerSecond %d: must be 0 or at least %d", l.BytesPerSecond, RateMin))
	}
	return errors.Join(errs...)
}

const (
	// maxQueueDelay is how long a frame may be queued on a rate-limited link. A smaller value would
	// drop a burst of one TCP window. A larger one is unrealistic: real devices drop frames instead
	// of queueing them for seconds.
	maxQueueDelay = 250 * time.Millisecond
	// frameHeaderBytes is the size of an Ethernet header.
	frameHeaderBytes = 14
	// reorderDelay is the extra delay that lets later frames overtake a frame.
	reorderDelay = 2 * time.Millisecond
)

// wire is the state of one direction between two hosts.
type wire struct {
	link        Link
	busyUntil   time.Time // when a rate-limited link can accept the next frame
	lastArrival time.Time // arrival time of the last frame that was not reordered
	rng         *rand.Rand
}

// schedule returns the arrival times of a frame: none if it is dropped, and two if it is
// duplicated.
func (w *wire) schedule(now time.Time, bytes int) []time.Time {
	l := &w.link
	tooLarge := l.MTU > 0 && bytes-frameHeaderBytes > int(l.MTU)
	if l.Cut || tooLarge || w.happens(l.Loss) {
		return nil
	}
	at := now
	if l.BytesPerSecond > 0 {
		if w.busyUntil.After(at) {
			at = w.busyUntil
		}
		if at.Sub(now) > maxQueueDelay {
			return nil
		}
		at = at.Add(time.Duration(bytes) * time.Second / time.Duration(l.BytesPerSecond))
		w.busyUntil = at
	}
	at = at.Add(l.Delay)
	if l.Jitter > 0 {
		at = at.Add(time.Duration(w.rng.Int64N(2*int64(l.Jitter)+1)) - l.Jitter)
	}
	if at.Before(now) {
		at = now
	}
	if w.happens(l.Reorder) {
		at = at.Add(reorderDelay)
	} else {
		if w.lastArrival.After(at) {
			at = w.lastArrival
		}
		w.lastArrival = at
	}
	if w.happens(l.Duplicate) {
		return []time.Time{at, at}
	}
	return []time.Time{at}
}

func (w *wire) happens(parts uint32) bool { return parts > 0 && w.rng.Uint32N(PartsMax) < parts }

// ephemeralPortMin is the lowest port of an outgoing connection in a new network namespace.
const ephemeralPortMin = 32768

// filters reports whether the link drops an Ethernet frame because of its destination port.
func (l *Link) filters(frame []byte) bool {
	const typeIPv4, protocolTCP, ipHeaderBytesMin = 0x0800, 6, 20
	if !l.PortsClosed || len(frame) < frameHeaderBytes+ipHeaderBytesMin {
		return false
	}
	packet := frame[frameHeaderBytes:]
	if binary.BigEndian.Uint16(frame[frameHeaderBytes-2:]) != typeIPv4 || packet[9] != protocolTCP {
		return false
	}
	segment := packet[min(len(packet), 4*int(packet[0]&0xf)):]
	return len(segment) >= 4 && binary.BigEndian.Uint16(segment[2:]) < ephemeralPortMin
}
