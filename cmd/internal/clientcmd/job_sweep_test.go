package clientcmd

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient/apiv1"
)

// failingSweep sweeps one page, in which a key fails.
type failingSweep struct{ apiv1.JobsClient }

func (failingSweep) SweepJobs(context.Context, *apiv1.SweepJobsRequest, ...grpc.CallOption) (*apiv1.SweepJobsResponse, error) {
	return &apiv1.SweepJobsResponse{Rows: 3, Woken: 2, Failures: 1, Failure: "order/42 has a newer owner"}, nil
}

func TestJobSweep_ClaimsNoSuccessIfAKeyFails(t *testing.T) {
	var out strings.Builder
	sweep := &jobSweepCmd{App: &cli.App{Printer: output.Printer{Format: output.Table, Out: &out}}}
	sweep.req.Kind = "order"
	err := sweep.run(t.Context(), failingSweep{})
	if want := "incomplete sweep of kind order: read 3 rows, and woke 2 keys\n"; err == nil || out.String() != want {
		t.Errorf("got %q and the error %v, want %q and an error", out.String(), err, want)
	}
}
