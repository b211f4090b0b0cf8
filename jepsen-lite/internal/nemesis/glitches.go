package nemesis

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

const (
	// glitchInterval is the time from one stall, or one restart of the proxy, to the next.
	glitchInterval = 1500 * time.Millisecond
	// A stall of the leader and the retransmission after it fit into the election timeout of the
	// profile lan. A long stall exceeds that timeout.
	leaderStall, longStall = 100 * time.Millisecond, 700 * time.Millisecond
	// proxyDowntime is how long a restart of the proxy takes.
	proxyDowntime = 50 * time.Millisecond
)

// beginStalls repeatedly partitions the targets for a moment, until End.
func beginStalls(ctx context.Context, w World, s Step, targets []string) *Begun {
	length := longStall
	if s.Target == Leader {
		length = leaderStall
	}
	return repeatGlitch(ctx, targets, length, func(int) error {
		undo, err := w.Degrade(isolate(targets).change)
		ctxtime.Sleep(ctx, length)
		return errors.Join(err, undo())
	})
}

// beginProxyRestarts repeatedly restarts the proxy between the servers, until End.
func beginProxyRestarts(ctx context.Context, w World) (*Begun, error) {
	p, ok := w.(Proxied)
	if !ok {
		return nil, fmt.Errorf("%T does not support the fault %s", w, RestartProxy)
	}
	return repeatGlitch(ctx, w.Servers(), proxyDowntime, func(int) error { return p.RestartProxy(proxyDowntime) }), nil
}

// repeatGlitch returns a fault that calls glitch, which takes length, until End.
func repeatGlitch(ctx context.Context, targets []string, length time.Duration, glitch func(n int) error) *Begun {
	stop := repeat(ctx, glitchInterval, glitch)
	return &Begun{
		Targets: targets,
		Detail:  fmt.Sprintf("for %v every %v", length, glitchInterval),
		End:     func(context.Context) error { return stop() },
	}
}

// beginSilentDNS partitions the name server and stops the targets, so that their clients need new
// connections. End reverts both.
func beginSilentDNS(w World, targets []string) (*Begun, error) {
	undo, err := w.Degrade(isolate([]string{DNSHost}).change)
	end := func(ctx context.Context) error { return errors.Join(undo(), forEach(targets, w.Start)(ctx)) }
	return &Begun{Targets: targets, Detail: "SIGTERM while DNS does not respond", Do: forEach(targets, w.Stop), End: end}, err
}
