// Package jobcalls is a member's side of the command berth job. The leader passes each call over the member's stream, and
// this package serves it from the application's table or from the runner.
// docs/internals/jobs.md has the design.
//
// Whatever a row contains, a reply is small and is valid UTF-8. gRPC ends a stream on which it cannot encode a message,
// and the member's keepalives share that stream.
package jobcalls

import (
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/keywork/runner"
	"github.com/berth/berth/internal/keywork/sweep"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

const (
	// pageTime is how long a listing or a sweep begins further pages of the table within one call.
	pageTime = time.Second
	// textBytesMax limits each text of a reply. A valid key, name or ID is shorter.
	textBytesMax = 1024
)

var (
	// ErrUnsupported marks the error of a [Table] that lacks a call. The leader then reports UNSUPPORTED_VERSION.
	ErrUnsupported = errors.New("takes no calls of berth job for this kind")
	// ErrKeyStopped is the error of [Server.WithKey] if the activation has begun to stop. The leader then places the
	// key again.
	ErrKeyStopped = errors.New("the key has stopped")
)

// Table reads the rows of the member's kinds, without a claim.
type Table interface {
	// Headers reads the page that follows a key, or the first page for "".
	Headers(ctx context.Context, kind, after string) (jobrow.HeaderPage, error)
	// Header returns the JSON of one row's header, or "" if there is none.
	Header(ctx context.Context, id placement.Identity) (string, error)
	// SweepPage sweeps the page that follows a key, or the first page for "".
	SweepPage(ctx context.Context, kind, after string) (sweep.Result, error)
}

// Server serves the calls for one member. It is safe for concurrent use.
type Server struct {
	Table  Table
	Runner *runner.Runner
	// WithKey calls work while a key is active under an epoch, and the runner knows the key's entries.
	WithKey func(ctx context.Context, id placement.Identity, epoch placement.Epoch, work func(context.Context) error) error
}

// Serve returns the reply to a call, within the call's timeout.
func (s *Server) Serve(ctx context.Context, call *apiv1.JobCall) *apiv1.JobReply {
	// The member gives up a little before the leader, so that the operator learns what has taken so long.
	ctx, cancel := context.WithTimeout(ctx, call.Timeout.AsDuration()*9/10)
	defer cancel()
	reply, epoch := &apiv1.JobReply{Id: call.Id}, placement.Epoch(call.Epoch)
	var err error
	switch r := call.Request.(type) {
	case *apiv1.JobCall_List:
		response := &apiv1.JobReply_List{}
		reply.Response = response
		response.List, err = s.list(ctx, r.List)
	case *apiv1.JobCall_Retry:
		response := &apiv1.JobReply_Retry{}
		reply.Response = response
		requested := time.Now().Add(-call.Age.AsDuration())
		response.Retry, err = s.retry(ctx, r.Retry, epoch, requested)
	case *apiv1.JobCall_Drop:
		reply.Response = &apiv1.JobReply_Drop{Drop: &apiv1.DropJobResponse{}}
		err = s.drop(ctx, r.Drop, epoch)
	case *apiv1.JobCall_Sweep:
		response := &apiv1.JobReply_Sweep{}
		reply.Response = response
		response.Sweep, err = s.sweep(ctx, r.Sweep)
	case *apiv1.JobCall_Inspect:
		reply.Response = &apiv1.JobReply_Inspect{Inspect: s.inspect(r.Inspect.GetJobs())}
	case *apiv1.JobCall_Repaired:
		s.Runner.ForgetStuck(identityOf(r.Repaired), epoch)
	default:
		err = ErrUnsupported
	}
	if err != nil {
		failure := &apiv1.Error{Reason: string(reasonOf(err)), Message: plainText(err.Error())}
		reply.Response = &apiv1.JobReply_Error{Error: failure}
	}
	return reply
}

func reasonOf(err error) apiv1.Reason {
	switch {
	case errors.Is(err, runner.ErrMayBeDropped):
		return apiv1.ReasonOutcomeUnknown
	case errors.Is(err, runner.ErrNoSuchEntry):
		return apiv1.ReasonJobNotFound
	case errors.Is(err, ErrKeyStopped):
		return apiv1.ReasonEpochMismatch
	case errors.Is(err, ErrUnsupported):
		return apiv1.ReasonUnsupportedVersion
	case errors.Is(err, errPageToken):
		return apiv1.ReasonInvalidArgument
	}
	return apiv1.ReasonMemberFailed
}

// plainText returns a text as a reply can have it. It keeps control characters: whatever shows the text must escape them.
func plainText(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), textBytesMax)], "\uFFFD")
}

// keyedMessage is a message of the API that names an identity.
type keyedMessage interface {
	GetKind() string
	GetKey() string
}

func identityOf(m keyedMessage) placement.Identity {
	return placement.Identity{Kind: m.GetKind(), Key: m.GetKey()}
}

// withQueue calls repair with the queue of a key that this member owns.
func (s *Server) withQueue(
	ctx context.Context, id placement.Identity, epoch placement.Epoch, repair func(context.Context, *runner.Queue) error,
) error {
	return s.WithKey(ctx, id, epoch, func(ctx context.Context) error {
		q := s.Runner.QueueOf(id)
		if q == nil { // an activation gets its queue with its first entry
			return runner.ErrNoSuchEntry
		}
		return repair(ctx, q)
	})
}

func (s *Server) retry(
	ctx context.Context, req *apiv1.RetryJobsRequest, epoch placement.Epoch, requested time.Time,
) (*apiv1.RetryJobsResponse, error) {
	var n runner.Retried
	err := s.withQueue(ctx, identityOf(req), epoch, func(ctx context.Context, q *runner.Queue) (err error) {
		n, err = q.Retry(ctx, runner.Selection{Token: req.Token, Name: req.Name}, requested)
		return err
	})
	if errors.Is(err, runner.ErrNoSuchEntry) {
		// The leader has just seen the entry in the row. The activation for this very call may have run it.
		n.Started, err = 1, nil
	}
	return &apiv1.RetryJobsResponse{
		Retried:        uint32(n.Started),
		Aborted:        uint32(n.Aborted),
		Running:        uint32(n.Running),
		Scheduled:      uint32(n.Scheduled),
		WithoutHandler: uint32(n.WithoutHandler),
	}, err
}

func (s *Server) drop(ctx context.Context, req *apiv1.DropJobRequest, epoch placement.Epoch) error {
	return s.withQueue(ctx, identityOf(req), epoch, func(ctx context.Context, q *runner.Queue) error {
		return q.Drop(ctx, req.Token)
	})
}

// inspect returns those of some jobs whose handlers are running in this process.
func (s *Server) inspect(list []*apiv1.Job) *apiv1.JobList {
	found := &apiv1.JobList{}
	byKey := map[placement.Identity]map[string]runner.RunningJob{}
	for _, job := range list {
		id := identityOf(job)
		if q := s.Runner.QueueOf(id); q != nil && byKey[id] == nil {
			byKey[id] = q.Running()
		}
		if running, ok := byKey[id][job.Token]; ok {
			job.State, job.RunningSince = apiv1.Job_RUNNING, timestamppb.New(running.Since)
			if running.Hangs {
				job.State = apiv1.Job_HUNG
			}
			found.Jobs = append(found.Jobs, job)
		}
	}
	return found
}

// sweep sweeps pages of a kind for pageTime, but at least one.
func (s *Server) sweep(ctx context.Context, req *apiv1.SweepJobsRequest) (*apiv1.SweepJobsResponse, error) {
	at, err := parsePosition(req.PageToken)
	if err != nil {
		return nil, err
	}
	resp := &apiv1.SweepJobsResponse{}
	for until := pageDeadline(ctx); ; {
		page, err := s.Table.SweepPage(ctx, req.Kind, at.key)
		if err != nil {
			return nil, err
		}
		resp.Rows += uint64(page.Rows)
		resp.Woken += uint64(page.Woken)
		resp.Failures += uint64(page.Failures)
		if page.Failures > 0 {
			resp.Failure = plainText(page.Failure.Error())
		}
		if page.Next == "" {
			return resp, nil
		}
		at = position{key: page.Next}
		if time.Now().After(until) {
			resp.NextPageToken = at.String()
			return resp, nil
		}
	}
}

// pageDeadline returns the time after which a call begins no further page of the table.
func pageDeadline(ctx context.Context) time.Time {
	deadline, _ := ctx.Deadline()
	return time.Now().Add(min(pageTime, time.Until(deadline)/4))
}
