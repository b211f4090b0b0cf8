package switchnet

import (
	"container/heap"
	"errors"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxInFlight limits the number of delayed frames to about 100 MB. Further frames are dropped.
	maxInFlight = 65_536
	// frameBytesMax exceeds the largest frame of a device with an MTU of 1500.
	frameBytesMax = 4096
)

// Counts holds the number of frames that a switch has delivered, dropped and duplicated.
type Counts struct {
	Carried, Dropped, Duplicated uint64
}

// fabric is the in-process switch. Each port is a host's device: a Read returns one frame, and a
// Write sends one.
type fabric struct {
	ports []io.ReadWriteCloser // one for each host
	wake  chan struct{}        // wakes the goroutine that delivers delayed frames
	group sync.WaitGroup

	carried, dropped, duplicated atomic.Uint64 // frames

	mu struct {
		sync.Mutex
		wires    [][]wire  // by source and destination port
		inFlight frameHeap // delayed frames, the earliest first
		seq      uint64    // orders frames that are due at the same time
		closed   bool
	}
}

func newFabric(ports []io.ReadWriteCloser, seed uint64) *fabric {
	f := &fabric{ports: ports, wake: make(chan struct{}, 1)}
	f.mu.wires = make([][]wire, len(ports))
	for i := range ports {
		f.mu.wires[i] = make([]wire, len(ports))
		for j := range ports {
			f.mu.wires[i][j].rng = rand.New(rand.NewPCG(seed, uint64(i)<<32|uint64(j)))
		}
	}
	for i := range ports {
		f.group.Go(func() { f.serve(i) })
	}
	f.group.Go(f.deliver)
	return f
}

// change calls do for every link while holding the lock, so no frame sees a partial change.
func (f *fabric) change(do func(from, to int, l *Link)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := range f.mu.wires {
		for j := range f.mu.wires[i] {
			if i != j {
				do(i, j, &f.mu.wires[i][j].link)
			}
		}
	}
}

// check returns nil, because the switch supports every fault.
func (f *fabric) check(Link) error { return nil }

// each calls do for every link.
func (f *fabric) each(_ int, do func(from, to int, l Link)) {
	f.change(func(i, j int, l *Link) { do(i, j, *l) })
}

// set replaces all links atomically.
func (f *fabric) set(links map[[2]int]Link) error {
	f.change(func(i, j int, l *Link) { *l = links[[2]int{i, j}] })
	return nil
}

// serve forwards the frames from one port until the port is closed.
func (f *fabric) serve(from int) {
	buf := make([]byte, frameBytesMax)
	for {
		n, err := f.ports[from].Read(buf)
		if err != nil {
			return
		}
		if to, ok := destination(buf[:n], len(f.ports)); ok && to != from {
			f.forward(from, to, buf[:n])
		}
	}
}

// forward writes a frame immediately if it has no delay, and otherwise queues a copy. It does not
// retain data.
func (f *fabric) forward(from, to int, data []byte) {
	now := time.Now()
	f.mu.Lock()
	var times []time.Time
	if w := &f.mu.wires[from][to]; !w.link.filters(data) {
		times = w.schedule(now, len(data))
	}
	at, later := 0, false
	for _, due := range times {
		switch {
		case !due.After(now):
			at++
		case len(f.mu.inFlight) >= maxInFlight:
			f.dropped.Add(1)
		default:
			f.mu.seq++
			heap.Push(&f.mu.inFlight, frame{due, f.mu.seq, to, append([]byte(nil), data...)})
			later = true
		}
	}
	f.mu.Unlock()
	for range at {
		f.write(to, data)
	}
	switch len(times) {
	case 0:
		f.dropped.Add(1)
	case 2:
		f.duplicated.Add(1)
	}
	if later {
		f.wakeDeliverer()
	}
}

// wakeDeliverer makes deliver recheck the queue.
func (f *fabric) wakeDeliverer() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// deliver writes delayed frames when they are due, until the switch is closed.
func (f *fabric) deliver() {
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		f.mu.Lock()
		if f.mu.closed {
			f.mu.Unlock()
			return
		}
		due := f.mu.inFlight.popDue(time.Now())
		wait := time.Hour
		if len(f.mu.inFlight) > 0 {
			wait = time.Until(f.mu.inFlight[0].at)
		}
		f.mu.Unlock()
		for _, x := range due {
			f.write(x.to, x.data)
		}
		t.Reset(wait)
		select {
		case <-t.C:
		case <-f.wake:
		}
	}
}

// write sends a frame to a port. A full device drops the frame, as real hardware does.
func (f *fabric) write(to int, data []byte) {
	if _, err := f.ports[to].Write(data); err != nil {
		f.dropped.Add(1)
		return
	}
	f.carried.Add(1)
}

// counts returns the frame counters.
func (f *fabric) counts() Counts {
	return Counts{Carried: f.carried.Load(), Dropped: f.dropped.Load(), Duplicated: f.duplicated.Load()}
}

// close closes the ports and waits for the goroutines. Frames in flight are dropped.
func (f *fabric) close() error {
	f.mu.Lock()
	f.mu.closed = true
	f.mu.Unlock()
	f.wakeDeliverer()
	var errs []error
	for _, p := range f.ports {
		errs = append(errs, p.Close())
	}
	f.group.Wait()
	return errors.Join(errs...)
}
