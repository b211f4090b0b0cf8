package api

import (
	"context"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/leader"
)

const (
	// declareWait is how long DeclareStopped waits for the end.
	declareWait = time.Second
	// declareInterval is how often it tries. A call can arrive just before the dead member's stream
	// closes.
	declareInterval = 20 * time.Millisecond
)

// DeclareStopped ends an incarnation whose process has exited, without waiting for its lease (T5).
func (s *memberService) DeclareStopped(ctx context.Context, req *apiv1.DeclareStoppedRequest) (*apiv1.DeclareStoppedResponse, error) {
	name, err := memberIDOf(req.Name)
	if err != nil {
		return nil, err
	}
	if req.Cluster == "" || req.Incarnation == 0 {
		return nil, apimsg.Invalid("a declaration must name the cluster and the incarnation")
	}
	t, v, err := s.LeaderView(ctx) // a deposed leader may not know the incarnation
	if err != nil {
		return nil, err
	}
	if err := s.CheckCluster(req.Cluster); err != nil { // another cluster repeats the numbers
		return nil, err
	}
	inc := placement.Incarnation(req.Incarnation)
	m := v.Incarnation(inc)
	if m == nil {
		return &apiv1.DeclareStoppedResponse{Ended: true, Read: s.ReadInfo(ctx, v)}, nil
	}
	if m.ID != name {
		return nil, apimsg.Invalid("incarnation %d belongs to %s, not to %s", inc, m.ID, name)
	}
	if err := t.CheckIncarnation(ctx, inc); err != nil {
		return nil, err
	}
	waitsFor := expireStopped(ctx, t, inc)
	return &apiv1.DeclareStoppedResponse{Ended: waitsFor == "", WaitsFor: waitsFor, Read: s.ReadInfo(ctx, t.Group.View())}, nil
}

// expireStopped returns "" if inc ends within declareWait, and otherwise what its end waits for.
func expireStopped(ctx context.Context, t serving.Leader, inc placement.Incarnation) (waitsFor string) {
	ctx, cancel := context.WithTimeout(ctx, declareWait)
	defer cancel()
	for {
		waitsFor = t.Driver.Takeovers.ExpireStopped(inc, leader.Observer)
		if waitsFor == "" {
			break
		}
		if !ctxtime.Wait(ctx, declareInterval) {
			return waitsFor
		}
	}
	if !t.AwaitEnd(ctx, inc) {
		return "all servers to learn of the end"
	}
	return ""
}
