package lookupclient

import (
	"fmt"
	"sync/atomic"

	"github.com/berth/berth/placement"
)

// loadProbe calls [MemberConfig.Load] once for each keepalive, off the member's loop.
type loadProbe struct {
	started bool // a call has started since the last keepalive; only the loop uses it
	running atomic.Bool
	figure  atomic.Pointer[float64] // valid and not yet sent
}

// start begins the call for the next keepalive, unless it has begun or the previous one is running.
func (p *loadProbe) start(m *Member) {
	if m.config.Load == nil || p.started || !p.running.CompareAndSwap(false, true) {
		return
	}
	p.started = true
	m.tasks.Go(func() {
		defer p.running.Store(false)
		if figure, err := callLoad(m.config.Load); err != nil {
			m.client.conn.warnings.warn("member's load figure is ignored", "", "member", m.config.Name, "error", err)
		} else {
			p.figure.Store(&figure)
		}
	})
}

// take returns the figure for a keepalive, or nil if there is no new one.
func (p *loadProbe) take() *float64 {
	p.started = false
	return p.figure.Swap(nil)
}

func callLoad(load func() float64) (figure float64, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("MemberConfig.Load panicked: %v", v)
		}
	}()
	if figure = load(); figure >= 0 && figure <= placement.ReportedLoadMax { // false for NaN
		return figure, nil
	}
	return 0, fmt.Errorf("MemberConfig.Load returned %v: must be 0 to %g", figure, float64(placement.ReportedLoadMax))
}
