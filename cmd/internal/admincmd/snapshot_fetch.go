package admincmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/fsm"
	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/snapshot"
)

// fetchState returns the whole state at a consistency level.
func fetchState(ctx context.Context, a *cli.App, c *lookupclient.Client, level apiv1.Level_Name) (*snapshot.View, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	state, err := openStateStream(ctx, a, c, &apiv1.SaveRequest{FeatureLevel: fsm.FeatureLevel, Transient: true, Level: level})
	if err != nil {
		return nil, err
	}
	bar := a.NewByteProgress("fetching the state", 0)
	v, err := snapshot.Decode(io.TeeReader(state, bar))
	bar.Done()
	return v, err
}

// stateRetryInterval is the time between two attempts to start a download.
const stateRetryInterval = 200 * time.Millisecond

// openStateStream starts to download the whole state, until ctx is canceled. The first bytes must
// arrive within --timeout, and the rest has no deadline. It calls only Save and the health check,
// because the role backup may call nothing else.
func openStateStream(ctx context.Context, a *cli.App, c *lookupclient.Client, req *apiv1.SaveRequest) (io.Reader, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	timeout := &lookupclient.Error{Reason: apiv1.ReasonNoLeader, Message: fmt.Sprintf("no server sent the state within %v", a.Timeout)}
	timer := time.AfterFunc(a.Timeout, func() { cancel(timeout) })
	defer timer.Stop()
	var last error = timeout
	for {
		state, err := requestState(ctx, c, req)
		if err == nil && timer.Stop() {
			return state, nil
		}
		if err == nil || context.Cause(ctx) == timeout {
			return nil, last
		}
		e, ok := errors.AsType[*lookupclient.Error](err)
		retryable := ok && (errors.Is(e, lookupclient.ErrUnavailable) || errors.Is(e, lookupclient.ErrOverloaded))
		if !retryable {
			return nil, err
		}
		last = err
		if e.Reason == apiv1.ReasonUnreachable { // unlike a stream, a call waits for a connection, or gives up
			_, err := healthpb.NewHealthClient(c.Conn()).Check(ctx, &healthpb.HealthCheckRequest{})
			if errors.Is(err, lookupclient.ErrUnavailable) {
				return nil, err
			}
		}
		if !ctxtime.Wait(ctx, stateRetryInterval) {
			return nil, err
		}
	}
}

// requestState calls Save, and waits for its first response.
func requestState(ctx context.Context, c *lookupclient.Client, req *apiv1.SaveRequest) (io.Reader, error) {
	stream, err := apiv1.NewSnapshotsClient(c.Conn()).Save(ctx, req)
	if err != nil {
		return nil, err
	}
	first, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	return &saveStreamReader{stream: stream, unread: first.Data}, nil
}

// saveStreamReader reads the bytes of a snapshot from a Save stream.
type saveStreamReader struct {
	stream grpc.ServerStreamingClient[apiv1.SaveResponse]
	unread []byte
}

// Read implements io.Reader.
func (s *saveStreamReader) Read(b []byte) (int, error) {
	for len(s.unread) == 0 {
		part, err := s.stream.Recv()
		if err != nil {
			return 0, err
		}
		s.unread = part.Data
	}
	n := copy(b, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}
