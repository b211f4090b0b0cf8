//go:build system && linux

package clockskew

import (
	"bufio"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/berth/berth/internal/testing/must"
)

// measure is a running process of testdata/measure.
type measure struct {
	t      *testing.T
	socket string
	in     io.Writer
	out    *bufio.Reader
}

func start(t *testing.T, c Clock) *measure {
	t.Helper()
	dir := t.TempDir()
	binary := filepath.Join(dir, "measure")
	must.Succeed(t, Build(t.Context(), Config{Root: "../../..", Package: "jepsen-lite/internal/clockskew/testdata/measure", Output: binary}))
	m := &measure{t: t, socket: filepath.Join(dir, "clock")}
	p := exec.Command(binary)
	p.Env = append(p.Environ(), Env(m.socket, c)...)
	in, err := p.StdinPipe()
	must.Succeed(t, err)
	out, err := p.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, p.Start())
	m.in, m.out = in, bufio.NewReader(out)
	t.Cleanup(func() {
		_ = in.Close()
		_ = p.Wait()
	})
	return m
}

// do runs an operation in the process. It returns the duration by the process's clock, the real
// duration, and the offset of the process's wall clock.
func (m *measure) do(what string) (own, truly, wall time.Duration) {
	m.t.Helper()
	return m.end(m.begin(what))
}

// begin starts an operation and returns the time of the request. It returns after the process has
// read its own start time.
func (m *measure) begin(what string) time.Time {
	m.t.Helper()
	begin := time.Now()
	_, err := fmt.Fprintln(m.in, what)
	must.Succeed(m.t, err)
	_, err = m.out.ReadString('\n')
	must.Succeed(m.t, err)
	return begin
}

// end waits for the operation that begin started.
func (m *measure) end(begin time.Time) (own, truly, wall time.Duration) {
	m.t.Helper()
	line, err := m.out.ReadString('\n')
	must.Succeed(m.t, err)
	truly = time.Since(begin)
	var unix int64
	_, err = fmt.Sscan(line, &own, &unix)
	must.Succeed(m.t, err)
	return own, truly, time.Until(time.Unix(0, unix))
}

func (m *measure) set(c Clock) {
	m.t.Helper()
	must.Succeed(m.t, Set(m.socket, c))
}

// Every kind of wait uses the skewed clock.
func TestClock_RateAffectsAllWaits(t *testing.T) {
	m := start(t, Clock{RatePPM: 1_000_000})
	for i, rate := range []int64{1_000_000, 0, -500_000, 250_000} {
		if i > 0 { // the process started with the first rate
			m.set(Clock{RatePPM: rate})
		}
		want := 200 * time.Millisecond * 1_000_000 / time.Duration(1_000_000+rate)
		for _, what := range []string{"sleep", "ticks", "context", "deadline"} {
			// Load can only lengthen a wait, so one accurate attempt in ten is enough.
			var own, truly time.Duration
			for range 10 {
				own, truly, _ = m.do(what)
				if truly < want+want/4 {
					break
				}
			}
			if truly < want-want/50 || truly > want+want/4 || own < 198*time.Millisecond {
				t.Errorf("rate %+d ppm: %s took %v, by its own clock %v; want %v", rate, what, truly, own, want)
			}
		}
	}
}

func TestClock_Steps(t *testing.T) {
	m := start(t, Clock{Step: 24 * time.Hour})
	if life, _, _ := m.do("life"); life < 24*time.Hour || life > 24*time.Hour+time.Minute {
		t.Errorf("uptime = %v, want about 24h", life)
	}
	// Under load the sleep may finish before the clock jumps. One attempt in ten must be
	// interrupted.
	var slept time.Duration
	for range 10 {
		begun := m.begin("sleep")
		m.set(Clock{Step: time.Hour})
		slept, _, _ = m.end(begun)
		if slept >= time.Hour {
			break
		}
	}
	if slept < time.Hour || slept > time.Hour+time.Minute {
		t.Errorf("sleep across a jump took %v, want about 1h", slept)
	}
	m.set(Clock{Wall: -24 * time.Hour})
	own, truly, wall := m.do("sleep")
	if own < 198*time.Millisecond || own > time.Minute || truly > time.Minute {
		t.Errorf("sleep after the jump took %v (%v in real time), want 200ms to 1m", own, truly)
	}
	if wall < -24*time.Hour-time.Second || wall > -24*time.Hour+time.Second {
		t.Errorf("wall clock offset = %v, want -24h", wall)
	}
	m.set(Clock{Wall: 25 * time.Hour})
	if _, _, wall := m.do(""); wall < time.Hour-time.Second || wall > time.Hour+time.Second {
		t.Errorf("wall clock offset = %v, want 1h", wall)
	}
}
