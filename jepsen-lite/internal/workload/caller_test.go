package workload

import (
	"context"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// memoryJournal is a Journal that retains all calls and events.
type memoryJournal struct {
	numberingJournal
	calls  []history.Call
	events []history.Event
}

func (k *memoryJournal) Invoke(c history.Call) uint64 {
	k.calls = append(k.calls, c)
	return k.numberingJournal.Invoke(c)
}

func (k *memoryJournal) Record(e history.Event) { k.events = append(k.events, e) }

// scriptedAPI returns a scripted response to each Remove call.
type scriptedAPI struct {
	apiv1.PlacementsClient
	answers  []func(context.Context) (*apiv1.RemoveResponse, error)
	requests []*apiv1.RemoveRequest
}

func (a *scriptedAPI) Remove(ctx context.Context, r *apiv1.RemoveRequest, _ ...grpc.CallOption) (*apiv1.RemoveResponse, error) {
	a.requests = append(a.requests, &apiv1.RemoveRequest{Epoch: r.Epoch, Retry: &apiv1.Retry{RequestId: r.Retry.RequestId, Again: r.Retry.Again}})
	return a.answers[len(a.requests)-1](ctx)
}

// The history records only what the caller can know about a removal.
func TestCaller_RecordsRemoveOutcome(t *testing.T) {
	refused := func(r apiv1.Reason) func(context.Context) (*apiv1.RemoveResponse, error) {
		return func(context.Context) (*apiv1.RemoveResponse, error) { return nil, &lookupclient.Error{Reason: r} }
	}
	silent := func(ctx context.Context) (*apiv1.RemoveResponse, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	inProgress := func(context.Context) (*apiv1.RemoveResponse, error) {
		return &apiv1.RemoveResponse{Placement: &apiv1.Placement{Epoch: 9}}, nil
	}
	done := func(context.Context) (*apiv1.RemoveResponse, error) { return &apiv1.RemoveResponse{Done: true}, nil }
	type script = []func(context.Context) (*apiv1.RemoveResponse, error)
	for name, tt := range map[string]struct {
		answers script
		want    string
		epoch   uint64
		reason  string
	}{
		"removed":                           {script{done}, "ok", 0, ""},
		"after a while":                     {script{inProgress, done}, "ok", 9, ""},
		"between two calls":                 {script{inProgress, refused(apiv1.ReasonNotPlaced)}, "ok", 9, ""},
		"not placed":                        {script{refused(apiv1.ReasonNotPlaced)}, "ok", 0, "NOT_PLACED"},
		"rejected":                          {script{refused(apiv1.ReasonNoQuorum)}, "fail", 0, "NO_QUORUM"},
		"rejected after an unknown outcome": {script{refused(apiv1.ReasonOutcomeUnknown), refused(apiv1.ReasonNoQuorum)}, "unknown", 0, "NO_QUORUM"},
		"done after an unknown outcome":     {script{refused(apiv1.ReasonOutcomeUnknown), done}, "ok", 0, ""},
		"no response":                       {script{silent}, "unknown", 0, ""},
		"started, then rejected":            {script{inProgress, refused(apiv1.ReasonNoQuorum)}, "unknown", 0, "NO_QUORUM"},
	} {
		synctest.Test(t, func(t *testing.T) {
			journal, api := &memoryJournal{}, &scriptedAPI{answers: tt.answers}
			c := &Caller{Name: "c1", API: api, Journal: journal, Random: rand.New(rand.NewPCG(1, 1)), Patient: true}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			c.Remove(ctx, placement.Identity{Kind: "cart", Key: "1"})
			e := journal.events[0]
			var got string
			var a *history.Answer
			switch {
			case e.OK != nil:
				got, a = "ok", e.OK
			case e.Fail != nil:
				got, a = "fail", e.Fail
			case e.Unknown != nil:
				got, a = "unknown", e.Unknown
			}
			if got != tt.want || a.Epoch != tt.epoch || a.Reason != tt.reason || len(journal.events) != 1 || len(api.requests) != len(tt.answers) {
				t.Errorf("%s: recorded %s %+v after %d calls, want %s with epoch %d and reason %q", name, got, a, len(api.requests), tt.want, tt.epoch, tt.reason)
			}
			if c.currentName() == "c1" != (got != "unknown") {
				t.Errorf("%s: client name = %s, want a new one only after an unknown outcome", name, c.currentName())
			}
		})
	}
}

// slowMoveAPI reports the first inProgress Move calls as still in progress.
type slowMoveAPI struct {
	apiv1.PlacementsClient
	inProgress int
	requests   []*apiv1.Retry
}

func (m *slowMoveAPI) Move(_ context.Context, r *apiv1.MoveRequest, _ ...grpc.CallOption) (*apiv1.MoveResponse, error) {
	m.requests = append(m.requests, &apiv1.Retry{RequestId: r.Retry.RequestId, Again: r.Retry.Again})
	return &apiv1.MoveResponse{Done: len(m.requests) > m.inProgress}, nil
}

// All calls that wait for a move are one request, as in lookupclient. A second request could undo a
// concurrent move, while the history shows only one operation.
func TestCaller_MoveWaitIsOneRequest(t *testing.T) {
	api := &slowMoveAPI{inProgress: 2}
	c := &Caller{Name: "c1", API: api, Journal: &memoryJournal{}, Random: rand.New(rand.NewPCG(1, 1)), Patient: true}
	c.Move(t.Context(), placement.Identity{Kind: "cart", Key: "1"}, "m1")
	for i, r := range api.requests {
		if r.RequestId != api.requests[0].RequestId || r.Again != (i > 0) {
			t.Errorf("call %d of %d = %v, want a retry of the first request", i, len(api.requests), r)
		}
	}
}

// Waiting for a removal must not remove a later placement.
func TestCaller_RemoveWaitKeepsEpoch(t *testing.T) {
	letGo := func(context.Context) (*apiv1.RemoveResponse, error) { return &apiv1.RemoveResponse{}, nil }
	other := func(context.Context) (*apiv1.RemoveResponse, error) {
		return nil, &lookupclient.Error{Reason: apiv1.ReasonEpochMismatch}
	}
	api := &scriptedAPI{answers: []func(context.Context) (*apiv1.RemoveResponse, error){letGo, other}}
	c := &Caller{Name: "c1", API: api, Journal: &memoryJournal{}, Random: rand.New(rand.NewPCG(1, 1)), Patient: true}
	c.Remove(t.Context(), placement.Identity{Kind: "cart", Key: "1"})
	if len(api.requests) != 2 || api.requests[1].Epoch == 0 {
		t.Errorf("requests = %v, want two, the second with an epoch", api.requests)
	}
}

// A caller that is not Patient cancels a change and retries it with the same request ID.
func TestCaller_RetryKeepsRequestID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		late := func(ctx context.Context) (*apiv1.RemoveResponse, error) {
			select {
			case <-time.After(time.Second):
				return &apiv1.RemoveResponse{Done: true}, nil
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		again := 0
		for seed := range uint64(30) {
			api := &scriptedAPI{answers: []func(context.Context) (*apiv1.RemoveResponse, error){late, late, late, late, late, late, late, late, late, late, late, late}}
			c := &Caller{Name: "c1", API: api, Journal: &memoryJournal{}, Random: rand.New(rand.NewPCG(seed, 1))}
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			c.Remove(ctx, placement.Identity{Kind: "cart", Key: "1"})
			cancel()
			if len(api.requests) > 1 {
				again++
				if first, second := api.requests[0].Retry, api.requests[1].Retry; first.RequestId != second.RequestId || first.Again || !second.Again {
					t.Errorf("requests = %v and %v, want the second to retry the first", first, second)
				}
			}
		}
		if again < 3 || again > 20 {
			t.Errorf("%d of 30 callers retried, want 3 to 20", again)
		}
	})
}
