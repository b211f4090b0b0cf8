package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// LockerConfig configures a lock holder process.
type LockerConfig struct {
	Name    string   // of the process, in the history
	Servers []string // gRPC addresses
	TLS     lookupclient.TLSFiles
	// Locks lists the locks that the process competes for. It runs one holder per entry.
	Locks []string
	// Careless lists lock holder processes, including this one, that violate fencing on purpose.
	// Each keeps its own lock until it loses it, and briefly acquires those of the others. A holder
	// of one of these locks writes without checking that it still holds it.
	Careless []string
	// Pinned is like Careless, but the holders check their locks. Careless takes precedence.
	Pinned []string
	// TTL is the TTL of the lock sessions.
	TTL time.Duration
	// Seed determines the process's random choices.
	Seed uint64
	// Resource, Dir and Start are as in [MemberConfig].
	Resource string
	Dir      string
	Start    int64
}

// RunLocker acquires, holds and releases locks until ctx is done. It calls ready when its first
// session is open. If its history cannot be written, it returns an error immediately.
func RunLocker(ctx context.Context, c LockerConfig, ready func()) (err error) {
	file, err := NewFile(c.Dir, c.Name, c.Start)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	client, err := lookupclient.Open(lookupclient.Config{Servers: c.Servers, TLS: c.TLS})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	writer := NewWriter(c.Resource)
	defer func() { err = errors.Join(err, writer.Close()) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var once sync.Once
	var group sync.WaitGroup
	ended := make(chan struct{})
	go func() {
		select {
		case <-file.Failed():
			cancel()
		case <-ended:
		}
	}()
	keepers := c.Pinned
	if len(c.Careless) > 0 {
		keepers = c.Careless
	}
	for i := range len(c.Locks) + len(keepers) {
		h := &holder{config: c, rec: file.Recorder, writer: writer}
		if n := i - len(c.Locks); n >= 0 {
			h.pinned, h.keeps = pinnedKey(keepers[n]), keepers[n] == c.Name
			h.careless = len(c.Careless) > 0
		}
		name := fmt.Sprintf("%s.%d", c.Name, i+1)
		h.Contender = Contender{
			Caller: &Caller{Name: name, Journal: file.Recorder, Random: rand.New(rand.NewPCG(c.Seed, uint64(i)))},
			Client: client, Session: lookupclient.SessionConfig{Holder: name, TTL: c.TTL}, Opened: func() { once.Do(ready) },
			Want: h.nextRequest, Use: h.useLock, Rest: h.sleepBetweenLocks,
		}
		if h.pinned != "" && !h.careless {
			h.wait = pinnedWait
		}
		group.Go(func() { h.Run(ctx) })
	}
	breaker := &Caller{
		Name:    fmt.Sprintf("%s.%d", c.Name, len(c.Locks)+len(keepers)+1),
		Journal: file.Recorder,
		Random:  rand.New(rand.NewPCG(c.Seed, breakerSeed)),
	}
	group.Go(func() { breaker.breakLoop(ctx, apiv1.NewLocksClient(client.Conn())) })
	group.Wait()
	close(ended)
	return nil
}

const (
	// breakIntervalMax is the longest time between two lock breaks.
	breakIntervalMax = 2 * time.Second
	// pinnedWait is how long a holder waits for a pinned lock. Each timeout has an unknown outcome, and
	// many of those would slow down the linearizability check.
	pinnedWait = 5 * time.Minute
	// breakerSeed separates the breaker's random stream from those of the holders.
	breakerSeed = 1 << 32
)

// breakLoop breaks [Book] or [Lanes] at random intervals until ctx is done.
func (c *Caller) breakLoop(ctx context.Context, api apiv1.LocksClient) {
	for ctxtime.Sleep(ctx, c.randomDuration(breakIntervalMax)); ctx.Err() == nil; ctxtime.Sleep(ctx, c.randomDuration(breakIntervalMax)) {
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), changeTimeout)
		c.Break(call, api, []string{Book, Lanes}[c.Random.IntN(2)])
		cancel()
	}
}

// One hold in longHoldOdds is long.
const longHoldOdds = 25

// holder acquires one lock after another.
type holder struct {
	Contender
	config LockerConfig
	rec    *history.Recorder
	writer *Writer
	// pinned, if set, is the only lock that the holder acquires. If keeps is true, it holds the lock
	// until it loses it. If careless is true, it writes without checking the lock.
	pinned          string
	keeps, careless bool
}

// nextRequest picks the next lock to acquire.
func (h *holder) nextRequest() LockRequest {
	if h.pinned != "" {
		return LockRequest{Name: h.pinned, Mode: history.Exclusive}
	}
	return DrawLockRequest(h.Random, h.config.Locks, "")
}

// holdContext returns a context that ends when the holder should release the lock. Most holds are
// short, so that the lock changes hands often. Shared holds are longer, and a few holds last up to
// two TTLs.
func (h *holder) holdContext(ctx context.Context, mode string) (context.Context, context.CancelFunc) {
	if h.keeps {
		return context.WithCancel(ctx)
	}
	length := h.randomDuration(60 * time.Millisecond)
	switch {
	case h.pinned == "" && h.Random.IntN(longHoldOdds) == 0:
		length = h.randomDuration(2 * h.config.TTL)
	case mode != history.Exclusive:
		length = h.randomDuration(200 * time.Millisecond)
	}
	return context.WithTimeout(ctx, length)
}

// useLock repeatedly checks the lock and writes to the resource, until the hold time is up or ctx
// is done.
func (h *holder) useLock(ctx context.Context, l *Holding) {
	b := &holdTracker{rec: h.rec, hold: history.Hold{Lock: l.LockRequest.Name, Member: l.By, Epoch: uint64(l.Token), Mode: l.Mode}}
	holdCtx, cancel := h.holdContext(l.Context(), l.Mode)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	ownerLoop(holdCtx, b, l.Check, h.careless, func() {
		if l.Mode == history.Exclusive { // concurrent holders have different tokens and would fence each other
			_, _ = h.writer.Write(l.LockRequest.Name, l.By, uint64(l.Token))
		}
	})
	b.endLock(l)
}

func (h *holder) sleepBetweenLocks(ctx context.Context) {
	ctxtime.Sleep(ctx, h.randomDuration(50*time.Millisecond))
}
