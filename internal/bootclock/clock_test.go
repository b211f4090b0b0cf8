package bootclock

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/testseed"
)

// machine simulates the three clocks of a kernel.
type machine struct {
	reading
	boot        time.Duration
	systemCalls int
	interrupt   func() // runs before each read of a clock
}

func (m *machine) run(d time.Duration) {
	m.wall, m.monotonic, m.boot = m.wall+d, m.monotonic+d, m.boot+d
}
func (m *machine) suspend(d time.Duration) { m.wall, m.boot = m.wall+d, m.boot+d }

func (m *machine) clock() *clock {
	return &clock{
		cheap: func() (reading, bool) { m.interrupt(); return m.reading, true },
		exact: func() time.Duration { m.interrupt(); m.systemCalls++; return m.boot },
	}
}

// The clock stays within the tolerance and never decreases, wherever the process is preempted, the
// machine is suspended or the wall clock is set.
func TestNowFollowsKernel(t *testing.T) {
	r := rand.New(rand.NewPCG(testseed.Get(t), 1))
	m := &machine{boot: time.Hour}
	m.interrupt = func() {
		switch d := time.Duration(1) << r.IntN(36); r.IntN(50) {
		case 0:
			m.run(d)
		case 1:
			m.suspend(d)
		case 2:
			m.wall += d
		default:
			m.run(100)
		}
	}
	c, last := m.clock(), time.Duration(0)
	for range 100_000 {
		before := m.boot
		now := c.now()
		if now < last || now < before-tolerance || now > m.boot {
			t.Fatalf("read %v after %v; the kernel's clock went from %v to %v", now, last, before, m.boot)
		}
		last = now
	}
}

func TestNowAvoidsSystemCalls(t *testing.T) {
	m := &machine{}
	m.interrupt = func() { m.run(time.Microsecond) }
	c := m.clock()
	for m.boot < 10*offsetLifetime {
		c.now()
	}
	if m.systemCalls > 11 {
		t.Errorf("%d system calls in %v, want at most 11", m.systemCalls, m.boot)
	}
}

func TestHiddenSuspensionIsDetected(t *testing.T) {
	m := &machine{interrupt: func() {}}
	c := m.clock()
	c.now()
	m.suspend(time.Hour)
	m.wall -= time.Hour
	m.run(offsetLifetime)
	if now := c.now(); now != m.boot {
		t.Errorf("read %v, want %v", now, m.boot)
	}
}

func TestNowMatchesRealKernel(t *testing.T) {
	for range 1000 {
		before, now, after := readKernel(), Now(), readKernel()
		if now < before-tolerance || now > after {
			t.Fatalf("read %v, want %v to %v", now, before-tolerance, after)
		}
	}
}

func BenchmarkNow(b *testing.B) {
	for name, read := range map[string]func() time.Duration{"cached": Now, "system call": readKernel} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				read()
			}
		})
	}
}
