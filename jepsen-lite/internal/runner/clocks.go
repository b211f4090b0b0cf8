package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/berth/berth/internal/scratch"
	"github.com/berth/berth/jepsen-lite/internal/clockskew"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// buildSkewed builds a berth whose clocks can be skewed and makes the run use it, if the scenario
// has clock faults.
func (r *run) buildSkewed(ctx context.Context) error {
	c := r.config
	if !c.Scenario.Clocks() {
		return nil
	}
	if c.Source == "" {
		return &UnavailableError{errors.New("clock faults need Go and berth's source to build a special binary: " +
			"run this in the source directory")}
	}
	binary := filepath.Join(r.tmp, "berth-skewed")
	c.Note("building berth with skewable clocks; the first build takes a minute or two")
	if err := buildSkewedBinary(ctx, c.Source, binary); err != nil {
		return &UnavailableError{fmt.Errorf("build berth with skewable clocks: %w", err)}
	}
	c.Binary = binary
	return nil
}

func buildSkewedBinary(ctx context.Context, source, output string) error {
	return clockskew.Build(ctx, clockskew.Config{Root: source, Package: "cmd/berth", Output: output})
}

// WarmBuildCache builds and discards the binary that clock scenarios use. Call it before starting
// concurrent runs: a first build takes so much CPU that the clusters of other runs lose their leases.
func WarmBuildCache(ctx context.Context, source string) error {
	dir, err := scratch.New("", "berth-fault")
	if err != nil {
		return err
	}
	return errors.Join(buildSkewedBinary(ctx, source, filepath.Join(dir, "berth")), os.RemoveAll(dir))
}

// clockSocket returns the path of the socket on which a process accepts clock changes.
func (k *cluster) clockSocket(name string) string {
	return filepath.Join(filepath.Dir(k.resourceSocket), name+".clock")
}

// clockEnv returns the environment variables that enable clock skew in a process.
func (k *cluster) clockEnv(name string) []string {
	if !k.config.Scenario.Clocks() {
		return nil
	}
	return clockskew.Env(k.clockSocket(name), k.startClock(name))
}

// maxClockOffset limits how far ahead of the machine's clock a process's monotonic clock starts.
const maxClockOffset = 10 * 365 * 24 * time.Hour

// startClock returns the clock with which the named process starts, on every restart too. Each
// process gets its own offset, derived from the seed, because the monotonic clocks of different
// machines are unrelated.
func (k *cluster) startClock(name string) clockskew.Clock {
	if !k.config.Scenario.Clocks() {
		return clockskew.Clock{}
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // never fails
	return clockskew.Clock{Step: time.Duration(rand.New(rand.NewPCG(k.config.Seed, h.Sum64())).Int64N(int64(maxClockOffset)))}
}

// listenTimeout is how long a new process may take to listen on its clock socket.
const listenTimeout = 5 * time.Second

// Clock applies the jumps in f to a process's clock, and changes its rate until undo is called.
func (k *cluster) Clock(name string, f nemesis.ClockFault) (undo func() error, err error) {
	w := k.find(name)
	if w == nil {
		return func() error { return nil }, nil
	}
	w.mu.Lock()
	w.clockFaults = append(w.clockFaults, &f)
	w.mu.Unlock()
	return func() error {
		w.mu.Lock()
		w.clockFaults = slices.DeleteFunc(w.clockFaults, func(x *nemesis.ClockFault) bool { return x == &f })
		w.mu.Unlock()
		return k.applyClock(name, nemesis.ClockFault{})
	}, k.applyClock(name, f)
}

// applyClock applies the jumps in f to a process's clock, and sets its rate to that of the newest
// active fault. It skips a process that is paused or not running. A restarted process runs at the
// real rate until the next call. If the process does not respond although it was neither paused nor
// killed, applyClock returns an error.
func (k *cluster) applyClock(name string, f nemesis.ClockFault) error {
	w := k.find(name)
	if !k.config.Scenario.Clocks() || w == nil {
		return nil
	}
	w.mu.Lock()
	f.RatePPM = 0
	for _, x := range w.clockFaults {
		f.RatePPM = cmp.Or(x.RatePPM, f.RatePPM)
	}
	w.mu.Unlock()
	signals := w.Signals() // read first, so that a signal after the check below is noticed
	if !w.Runs() || w.Stopped() {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), listenTimeout)
	defer cancel()
	var err error
	k.await(ctx, func() bool {
		err = clockskew.Set(k.clockSocket(name), clockskew.Clock{RatePPM: f.RatePPM, Step: f.Step, Wall: f.Wall, ResetWall: f.ResetWall})
		early := errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
		return !early || !w.Runs() || w.Stopped()
	})
	if err != nil && (!w.Runs() || w.Signals() != signals) {
		return nil // it was killed or paused in the meantime
	}
	return err
}
