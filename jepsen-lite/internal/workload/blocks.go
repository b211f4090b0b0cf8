package workload

import (
	"context"
	"strings"

	"google.golang.org/grpc"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Block adds subject, a member name or kind/key, to the block list or removes it, and records the
// operation. It makes one request, which the client library retries as needed. The returned error
// is the client library's, and shows whether the change may have been applied.
func Block(ctx context.Context, rec Journal, client string, conn grpc.ClientConnInterface, subject string, on bool) error {
	member := subject
	kind, key, identity := strings.Cut(subject, "/")
	if identity {
		member = ""
	} else {
		kind = ""
	}
	f := history.Block
	if !on {
		f = history.Unblock
	}
	op := rec.Invoke(history.Call{Client: client, F: f, Subject: subject})
	var read *apiv1.Read
	var err error
	if api := apiv1.NewBlocksClient(conn); on {
		var resp *apiv1.BlockResponse
		resp, err = api.Block(ctx, &apiv1.BlockRequest{Member: member, Kind: kind, Key: key, By: client, Reason: "fault test"})
		read = resp.GetRead()
	} else {
		var resp *apiv1.UnblockResponse
		resp, err = api.Unblock(ctx, &apiv1.UnblockRequest{Member: member, Kind: kind, Key: key})
		read = resp.GetRead()
	}
	if err == nil {
		rec.Record(history.Event{OK: &history.Answer{Op: op, Read: readOf(read)}})
		return nil
	}
	if answer, unknown := classifyError(op, err); unknown {
		rec.Record(history.Event{Unknown: &answer})
	} else {
		rec.Record(history.Event{Fail: &answer})
	}
	return err
}
