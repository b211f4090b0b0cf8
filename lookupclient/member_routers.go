package lookupclient

import (
	"context"
	"time"

	routing "github.com/berth/berth/lookupclient/internal/route"
	"github.com/berth/berth/placement"
)

func init() {
	routing.HostOf = func(member any) routing.Host { return routerHost{member.(*Member)} }
}

// routerHost implements [routing.Host] for the routers that serve a member's requests.
type routerHost struct{ m *Member }

func (h routerHost) IsSerial(kind string) bool { return h.m.config.Kinds[kind].Serial }

func (h routerHost) IsLingering() bool {
	leave := h.m.firstLeave.Load()
	return leave != nil && !h.m.endLingerRequested.Load() && time.Since(leave.began) < h.m.config.Linger
}

func (h routerHost) Stopping(ctx context.Context, id placement.Identity, epoch placement.Epoch) (<-chan struct{}, error) {
	a, err := h.m.activationFor(ctx, id, epoch)
	if err != nil {
		return nil, err
	}
	return a.Stopping(), nil
}
