package main

import (
	"bytes"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient/apiv1"
)

// oneEventServer is a server that sends one event to watchers of its type.
type oneEventServer struct {
	apiv1.UnimplementedPlacementsServer
	event *apiv1.Event
}

func (s *oneEventServer) Watch(req *apiv1.WatchRequest, stream grpc.ServerStreamingServer[apiv1.WatchResponse]) error {
	m := &apiv1.WatchResponse{Mark: &apiv1.WatchMark{Index: s.event.Index, ServedBy: "s1"}}
	if len(req.Types) == 1 && req.Types[0] == s.event.Type {
		m.Events = []*apiv1.Event{s.event}
	}
	if err := stream.Send(m); err != nil {
		return err
	}
	<-stream.Context().Done()
	return nil
}

// A watch survives a restart of all servers. If it fails, it prints the position to resume from.
func TestWatch_ReconnectsAfterOutage(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	event := &apiv1.Event{Index: 77, Type: apiv1.Event_SETTLED, Kind: "cart", Key: "1"}
	serve := func(l net.Listener, server apiv1.PlacementsServer) *grpc.Server {
		s := grpc.NewServer()
		apiv1.RegisterPlacementsServer(s, server)
		go func() { _ = s.Serve(l) }() // returns after Stop
		return s
	}
	first := serve(l, &oneEventServer{event: event})
	seen := make(chan struct{})
	go func() {
		<-seen
		first.Stop()
		time.Sleep(cli.ConnectTimeout + 500*time.Millisecond)
		again, err := net.Listen("tcp", l.Addr().String())
		if err != nil {
			t.Error(err)
			return
		}
		t.Cleanup(serve(again, apiv1.UnimplementedPlacementsServer{}).Stop)
	}()
	out, stderr := &cancelOnText{text: "settled", end: sync.OnceFunc(func() { close(seen) })}, bytes.Buffer{}
	a := &cli.App{In: strings.NewReader(""), Out: out, Err: &stderr}
	status := run(t.Context(), a, []string{"watch", "--server", l.Addr().String(), "--type", "settled"})
	if !strings.Contains(stderr.String(), "resume with: --since 77\nerror: UNSUPPORTED_VERSION") {
		t.Errorf("got status %d, want the resume position before the error in:\n%s", status, &stderr)
	}
}

// A retry-throttled event can be selected by type, and shows the cause, the crash count and the end
// of the throttling.
func TestWatch_PrintsRetryThrottled(t *testing.T) {
	begin := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	server := &oneEventServer{event: &apiv1.Event{
		Index: 77, Time: timestamppb.New(begin), Type: apiv1.Event_RETRY_THROTTLED, Kind: "cart", Key: "1", Member: "m1", Incarnation: 4, Epoch: 9, Cause: "release",
		Reason: "crash 4 in a row on m1: crashed: nil map", Failure: "crashed: nil map", Crashes: 4, Until: timestamppb.New(begin.Add(2 * time.Second)),
	}}
	address := serveLoopback(t, func(s *grpc.Server) { apiv1.RegisterPlacementsServer(s, server) })
	for format, want := range map[string]string{
		"table": "      77 " + begin.Local().Format(time.DateTime) + " retry-throttled cart/1 m1 9 release: crash 4 in a row on m1: crashed: nil map, until " +
			begin.Add(2*time.Second).Local().Format(time.DateTime),
		"jsonl": `{"index":"77","time":"2026-03-01T12:00:00Z","type":"RETRY_THROTTLED","kind":"cart","key":"1","member":"m1","incarnation":"4","epoch":"9",` +
			`"cause":"release","reason":"crash 4 in a row on m1: crashed: nil map","failure":"crashed: nil map","crashes":4,"until":"2026-03-01T12:00:02Z"}`,
	} {
		var out, stderr bytes.Buffer
		a := &cli.App{In: strings.NewReader(""), Out: &out, Err: &stderr}
		if status := run(t.Context(), a, []string{"watch", "--server", address, "--type", "retry-throttled", "--count", "1", "-o", format}); status != 0 {
			t.Fatalf("got exit status %d, want 0: %s", status, stderr.String())
		}
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if got := lines[len(lines)-1]; strings.Join(strings.Fields(got), " ") != strings.Join(strings.Fields(want), " ") {
			t.Errorf("%s: %q, want %q", format, got, want)
		}
	}
}
