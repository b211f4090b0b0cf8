package api

import (
	"context"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/waitgraph"
)

// ReportWaits records the calls that wait on a member, and returns those that it must reject to end
// a deadlock. Only the participants know the ID of a turn, so no other caller can disturb it.
func (s *memberService) ReportWaits(_ context.Context, req *apiv1.ReportWaitsRequest) (*apiv1.ReportWaitsResponse, error) {
	if _, err := s.RequireLeader(); err != nil {
		return nil, err
	}
	waits := make([]waitgraph.Wait, len(req.Waits))
	for i, w := range req.Waits {
		waits[i] = waitgraph.Wait{Caller: w.GetCaller(), Holder: w.GetHolder(), Overdue: w.GetOverdue()}
	}
	victims, err := s.waits.Report(time.Now(), req.Reporter, waits)
	if err != nil {
		return nil, apimsg.Errorf(apiv1.ReasonLimitReached, nil, "%v; the report was not recorded", err)
	}
	resp := &apiv1.ReportWaitsResponse{}
	for _, w := range victims {
		resp.Victims = append(resp.Victims, &apiv1.TurnWait{Caller: w.Caller, Holder: w.Holder, Overdue: w.Overdue})
	}
	return resp, nil
}
