package memberstream

import (
	"context"
	"errors"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/access"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/api/serving"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

// sessionStream is a server's end of a member stream.
type sessionStream = grpc.BidiStreamingServer[apiv1.FromMember, apiv1.ToMember]

// isRelayed reports whether a follower opened the member stream. A member that sets the header
// itself gains nothing: it only gives up the relay, and gets a stricter check of its Join.
func isRelayed(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, serving.ForwardedHeader)) > 0
}

// relayOrRedirect serves a member stream on a server that is not the leader. It relays the stream
// only if the member has failed to reach the current leader, and never for a second hop.
func relayOrRedirect(s *serving.Base, stream sessionStream, first *apiv1.FromMember) error {
	ctx, g := stream.Context(), s.Backend.Group()
	if g == nil || isRelayed(ctx) {
		return redirect(s, stream)
	}
	leader, term := g.Leader()
	if leader == "" || leader == s.Backend.Self().Name ||
		!slices.Contains(metadata.ValueFromIncomingContext(ctx, apiv1.RelayHeader), leader) {
		return redirect(s, stream)
	}
	if f := g.Failover(); f.JustFailed() || !f.ReachesLeader(term) { // the member has no time to wait for a timeout
		return apimsg.Errorf(apiv1.ReasonNoLeader, nil,
			"cannot relay the member's stream to leader %s: this server's path to it has failed", leader)
	}
	if retry := first.GetJoin().GetRetry(); retry != nil && !retry.Again {
		retry.KnownIndex = g.View().Index // lets the leader reject a Join that this server has delayed
	}
	ctx, stop := g.WhileLeads(ctx, leader)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-s.Stopping:
			cancel(raftgroup.ErrNotLeader)
		case <-ctx.Done():
		}
	}()
	err := relay(ctx, s, cancel, leader, stream, first)
	if reason, _, _ := apiv1.ReasonOf(context.Cause(ctx)); reason != "" {
		return context.Cause(ctx) // the member sent an invalid message
	}
	if reason, _, _ := apiv1.ReasonOf(err); reason != "" || err == nil {
		return err
	}
	if ctx.Err() != nil { // the leader has changed, this server is stopping, or the member is gone
		return redirect(s, stream)
	}
	return apimsg.Errorf(apiv1.ReasonNoLeader, nil,
		"cannot relay the member's stream to leader %s: %s", leader, status.Convert(err).Message())
}

// relay copies messages between a member and the leader until either ends the stream. It never
// creates, repeats or reorders a message, so to the lease protocol it is only a slower network
// (rule M2). If it cannot receive from the member, it calls cancel with the error.
func relay(
	ctx context.Context, s *serving.Base, cancel context.CancelCauseFunc, leader string, member sessionStream, first *apiv1.FromMember,
) error {
	conn, err := s.Backend.Peer(leader)
	if err != nil {
		return err
	}
	outgoing := metadata.AppendToOutgoingContext(access.Relay(ctx), serving.ForwardedHeader, s.Backend.Self().Name)
	upstream, err := apiv1.NewMembersClient(conn).Session(outgoing)
	if err != nil {
		return err
	}
	// This precedes Recv, because either may wait for gRPC to retry the stream. The other would then wait for a
	// mutex, which stops the clock of a test in virtual time. A member sends no more until it has a response.
	_ = upstream.Send(first) // Recv reports why a Send failed

	go func() { // exits with the member's stream, which ends when the handler returns
		for {
			msg, err := member.Recv()
			if errors.Is(err, io.EOF) {
				_ = upstream.CloseSend() // always returns nil
				return
			} else if err != nil {
				cancel(err)
				return
			}
			if upstream.Send(msg) != nil {
				return
			}
		}
	}()
	for {
		msg, err := upstream.Recv()
		if err != nil {
			return apimsg.IgnoreEOF(err)
		}
		if err := member.Send(msg); err != nil {
			return err
		}
	}
}
