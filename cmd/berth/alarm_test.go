package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/snapshot"
)

// alarmServer lists two alarms on two pages. Only the first still exists when it is cleared.
type alarmServer struct {
	apiv1.UnimplementedPlacementsServer
}

func (alarmServer) ListAlarms(_ context.Context, req *apiv1.ListAlarmsRequest) (*apiv1.ListAlarmsResponse, error) {
	if req.PageToken != "" {
		return &apiv1.ListAlarmsResponse{Alarms: []*apiv1.Alarm{{Kind: "cart", Key: "007", Due: timestamppb.Now()}}}, nil
	}
	late := &apiv1.Alarm{
		Kind: "cart", Key: "a,b", Due: timestamppb.Now(), Overdue: durationpb.New(time.Minute),
		WaitsFor: "the next attempt", Failures: 3, LastFailure: "no\ndatabase",
	}
	return &apiv1.ListAlarmsResponse{Alarms: []*apiv1.Alarm{late}, NextPageToken: "2"}, nil
}

func (alarmServer) ClearAlarm(_ context.Context, req *apiv1.ClearAlarmRequest) (*apiv1.ClearAlarmResponse, error) {
	return &apiv1.ClearAlarmResponse{Changed: req.Key == "a,b"}, nil
}

// runMatching runs a command, and returns its output, which must match a regular expression.
func runMatching(t *testing.T, stdin, want string, args ...string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	status := run(t.Context(), &cli.App{In: strings.NewReader(stdin), Out: &stdout, Err: &stderr}, args)
	if status != 0 || !regexp.MustCompile(want).Match(stdout.Bytes()) {
		t.Errorf("%q: got exit status %d, %q and %q; want 0 and a match of %q", args, status, &stdout, &stderr, want)
	}
	return stdout.String()
}

func TestAlarm_ListIntoClear(t *testing.T) {
	server := "--server=" + serveLoopback(t, func(s *grpc.Server) { apiv1.RegisterPlacementsServer(s, alarmServer{}) })
	runMatching(t, "", `cart/a,b .* 1m0s +the next attempt +3, the last: no.+database\ncart/007 .* - +- +-\n`, "alarm", "list", server)
	list := runMatching(t, "", `"failures": ?3`, "alarm", "list", "--all", "-o", "jsonl", server)
	runMatching(t, list, `^cleared the alarm of cart/a,b\ncart/007 has no alarm\n$`, "alarm", "clear", "--stdin", server)
}

func TestAlarm_InSnapshots(t *testing.T) {
	save := func(due uint64, keys ...string) string {
		v, err := snapshot.Decode(bytes.NewReader(sampleState(t)))
		if err != nil {
			t.Fatal(err)
		}
		e := snapshot.NewEditor(v)
		for _, key := range keys {
			e.PutAlarm(snapshot.Alarm{Identity: placement.Identity{Kind: "cart", Key: key}, Due: due, Version: 1})
		}
		var state bytes.Buffer
		if err := e.Publish().Encode(&state); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "state.berth")
		if err := os.WriteFile(path, state.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	before, after := save(1_800_000_000_000, "ended", "moved"), save(1_900_000_000_000, "moved", "new")
	runMatching(t, "", `\nalarms +2\n`, "snapshot", "inspect", before)
	const changes = `alarm +cart/ended +at 2027\S+ +-\nalarm +cart/moved +at 2027\S+ +at 2030\S+\nalarm +cart/new +- +at 2030`
	runMatching(t, "", changes, "snapshot", "diff", before, after)
}
