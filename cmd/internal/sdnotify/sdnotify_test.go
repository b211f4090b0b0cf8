package sdnotify

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// startingServer loads its state until loaded, and then waits for its peers until ready.
type startingServer struct{ loaded, ready time.Time }

func (s startingServer) WaitsForPeers() bool { return !time.Now().Before(s.loaded) }

func (s startingServer) Ready(context.Context) error {
	if time.Now().Before(s.ready) {
		return errors.New("no leader\nREADY=1")
	}
	return nil
}

func TestNotifier(t *testing.T) {
	const status, ready = "STATUS=not ready: no leader\ufffdREADY=1", "READY=1\nSTATUS="
	for name, tt := range map[string]struct {
		loaded, ready time.Duration
		want          []string
	}{
		"ready":       {0, time.Second, []string{status, ready}},
		"large state": {time.Minute, time.Minute + 9*time.Second, []string{status, ready}},
		"no majority": {0, 11 * time.Second, []string{status, "READY=1\n" + status, ready}},
		"stuck":       {time.Hour, 6 * time.Minute, []string{status, "READY=1\n" + status, ready}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir()) // the path of a socket must be short
			systemd, err := net.ListenPacket("unixgram", "notify")
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = systemd.Close() }()
			t.Setenv("NOTIFY_SOCKET", "notify")
			synctest.Test(t, func(t *testing.T) {
				New(t.Errorf).ReportStart(t.Context(), startingServer{time.Now().Add(tt.loaded), time.Now().Add(tt.ready)})
			})
			if value, set := os.LookupEnv("NOTIFY_SOCKET"); set {
				t.Errorf("a child would inherit NOTIFY_SOCKET=%s", value)
			}
			_ = systemd.SetReadDeadline(time.Now().Add(time.Minute))
			for _, want := range tt.want {
				b := make([]byte, 100)
				if n, _, err := systemd.ReadFrom(b); err != nil || string(b[:n]) != want {
					t.Fatalf("got %q, %v; want %q", b[:n], err, want)
				}
			}
		})
	}
}
