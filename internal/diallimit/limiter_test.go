package diallimit

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/ctxtime"
)

const dialTimeout = 2 * time.Second

// peer is the other end of a limiter's dials, in virtual time.
type peer struct {
	*Limiter
	calls sync.WaitGroup

	mu                        sync.Mutex
	takes                     time.Duration        // for the dials that begin now
	delay                     func() time.Duration // adds to takes, unless it is nil
	err                       error
	dials, running, mostDials int // mostDials is the highest value of running
	failed                    int // calls of the limiter
	longest                   time.Duration
}

func withPeer(t *testing.T, takes time.Duration, test func(*testing.T, *peer)) {
	synctest.Test(t, func(t *testing.T) {
		p := &peer{takes: takes}
		p.Limiter = New(p.connect)
		test(t, p)
	})
}

func (p *peer) connect(ctx context.Context, _ string) (net.Conn, error) {
	p.mu.Lock()
	takes, err := p.takes, p.err
	if p.delay != nil {
		takes += p.delay()
	}
	p.dials++
	p.running++
	p.mostDials = max(p.mostDials, p.running)
	p.mu.Unlock()
	if !ctxtime.Wait(ctx, takes) {
		err = ctx.Err()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.running--
	return nil, err
}

func (p *peer) set(takes time.Duration, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.takes, p.err = takes, err
}

func (p *peer) runningDials() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.running
}

// request starts n calls, and returns when they are blocked.
func (p *peer) request(ctx context.Context, n int) {
	for range n {
		p.calls.Go(func() {
			began := time.Now()
			_, err := p.Dial(ctx, "tcp", "peer:1")
			p.mu.Lock()
			defer p.mu.Unlock()
			p.longest = max(p.longest, time.Since(began))
			if err != nil {
				p.failed++
			}
		})
	}
	synctest.Wait()
}

func (p *peer) want(t *testing.T, failed int, longest time.Duration) {
	t.Helper()
	if p.calls.Wait(); p.failed != failed || p.longest > longest {
		t.Errorf("got %d failed calls, and one of %v; want %d, and at most %v", p.failed, p.longest, failed, longest)
	}
}

func TestDial_OverloadDoesNotRaiseTheLimit(t *testing.T) {
	withPeer(t, time.Millisecond, func(t *testing.T, p *peer) {
		p.request(t.Context(), 1)
		p.calls.Wait()
		p.set(100*time.Millisecond, nil)
		p.request(t.Context(), 100)
		if p.want(t, 0, time.Minute); p.mostDials != limitMin {
			t.Errorf("got %d dials at a time, want %d", p.mostDials, limitMin)
		}
	})
}

// On a machine without idle time, a new peer's first dials are slow too.
func TestDial_BusyMachineIsNoDistantPeer(t *testing.T) {
	withPeer(t, 0, func(t *testing.T, p *peer) {
		random := rand.New(rand.NewPCG(1, 2))
		p.delay = func() time.Duration { return time.Duration(20+random.IntN(200)) * time.Millisecond }
		p.request(t.Context(), 1000)
		if p.want(t, 0, time.Minute); p.mostDials > 3*limitMin {
			t.Errorf("got %d dials at a time, want at most %d", p.mostDials, 3*limitMin)
		}
	})
}

func TestDial_CalmTimesDoNotRaiseTheLimit(t *testing.T) {
	withPeer(t, time.Millisecond, func(t *testing.T, p *peer) {
		for range 100 {
			p.request(t.Context(), 1)
			p.calls.Wait()
		}
		p.request(t.Context(), 100)
		if got := p.runningDials(); got != limitMin {
			t.Errorf("got %d dials at a time, want %d", got, limitMin)
		}
		p.calls.Wait()
	})
}

// Four dials at a time would need 15s.
func TestDial_DistantPeer(t *testing.T) {
	withPeer(t, 60*time.Millisecond, func(t *testing.T, p *peer) {
		p.request(t.Context(), 1000)
		p.want(t, 0, 400*time.Millisecond)
	})
}

func TestDial_DropsWhatIsNotNeeded(t *testing.T) {
	for name, tt := range map[string]struct {
		then      func(d *Demand, cancel func())
		wantDials int
	}{
		"waits":            {func(*Demand, func()) {}, 1},
		"got a connection": {func(d *Demand, _ func()) { d.OnGotConn() }, 0},
		"is sent again":    {func(d *Demand, _ func()) { d.OnGotConn(); d.OnGetConn() }, 1},
		"has a twin":       {func(d *Demand, _ func()) { d.OnGetConn(); d.OnGotConn() }, 1},
		"has ended":        {func(_ *Demand, cancel func()) { cancel() }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withPeer(t, time.Millisecond, func(t *testing.T, p *peer) {
				p.request(t.Context(), limitMin)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var d Demand
				d.OnGetConn()
				p.request(context.WithoutCancel(d.Attach(ctx)), 1) // as net/http does
				tt.then(&d, cancel)
				if p.calls.Wait(); p.dials-limitMin != tt.wantDials {
					t.Errorf("got %d dials for the request, want %d", p.dials-limitMin, tt.wantDials)
				}
			})
		})
	}
}

// Without a limit, each call would fail after the time of one dial.
func TestDial_LostPeerFailsAllInTime(t *testing.T) {
	for _, takes := range []time.Duration{30 * time.Millisecond, dialTimeout} {
		withPeer(t, takes, func(t *testing.T, p *peer) {
			p.set(takes, os.ErrDeadlineExceeded)
			for range 500 {
				p.request(t.Context(), 2)
				time.Sleep(10 * time.Millisecond)
			}
			p.want(t, 1000, takes)
		})
	}
}

func TestDial_HangingHandshakesHideNothing(t *testing.T) {
	hang := func(t *testing.T, p *peer) {
		p.set(10*time.Second, os.ErrDeadlineExceeded)
		for range limitMin {
			go p.Dial(t.Context(), "tcp", "peer:1")
		}
		synctest.Wait()
	}
	t.Run("the machine is lost", func(t *testing.T) {
		withPeer(t, 0, func(t *testing.T, p *peer) {
			hang(t, p)
			p.set(dialTimeout, os.ErrDeadlineExceeded)
			p.request(t.Context(), 100)
			p.want(t, 100, dialTimeout+stallTime)
		})
	})
	t.Run("another process has the address", func(t *testing.T) {
		withPeer(t, 0, func(t *testing.T, p *peer) {
			hang(t, p)
			p.set(time.Millisecond, nil)
			p.request(t.Context(), 100)
			p.want(t, 0, stallTime+100*time.Millisecond)
		})
	})
}

func TestDial_OneFailureAmongSuccessesFailsNoOther(t *testing.T) {
	withPeer(t, time.Millisecond, func(t *testing.T, p *peer) {
		p.set(5*time.Millisecond, errors.New("reset"))
		p.request(t.Context(), 1)
		p.set(time.Millisecond, nil)
		p.request(t.Context(), 100)
		p.want(t, 1, time.Second)
	})
}

func TestDial_CanceledCallsFailNoOther(t *testing.T) {
	withPeer(t, 100*time.Millisecond, func(t *testing.T, p *peer) {
		ctx, cancel := context.WithCancel(t.Context())
		p.request(ctx, 2*limitMin) // half of them run
		p.request(t.Context(), limitMin)
		cancel()
		p.want(t, 2*limitMin, 100*time.Millisecond)
	})
}

func TestDial_ForgetsOldAddresses(t *testing.T) {
	withPeer(t, time.Minute, func(t *testing.T, p *peer) {
		for i := range 1000 {
			_, _ = p.Dial(t.Context(), "tcp", fmt.Sprint("peer:", i))
		}
		if want := int(queueLifetime / time.Minute); len(p.queues) > want {
			t.Errorf("got %d queues, want at most %d", len(p.queues), want)
		}
	})
}
