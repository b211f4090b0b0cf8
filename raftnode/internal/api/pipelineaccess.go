package api

import (
	"time"

	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/access"
)

// authorize responds to the calls that the stream's caller may not make, and returns the others.
func (p *pipeline) authorize(calls []*apiv1.Call, arrived time.Time) []*apiv1.Call {
	caller := access.CallerOf(p.ctx)
	if caller.Unlimited(pipelineRole) {
		return calls
	}
	allowed := calls[:0]
	var refused []*apiv1.CallResult
	for _, m := range calls {
		var err error
		method, req := requestIn(m)
		if method != nil {
			err = caller.Authorize(method.name, req)
		}
		if err == nil {
			allowed = append(allowed, m)
			continue
		}
		refused = append(refused, (&pipelineCall{message: m}).result(nil, err))
		p.observe(method.name, err, time.Since(arrived), 1)
		p.guard.Refused(p.ctx, method.name, err)
	}
	if len(refused) > 0 {
		p.send(&apiv1.ResultBatch{Results: refused})
	}
	return allowed
}

// pipelineRole is the highest role that a call on a pipeline needs.
const pipelineRole = role.Client
