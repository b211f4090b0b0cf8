package servecmd

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/safetext"
)

const (
	readyInterval = 200 * time.Millisecond
	notifyTimeout = time.Second
	// peersTimeout and startTimeout limit how long a server that is not ready holds back the boot of
	// its machine: while it waits for other servers, and in all.
	peersTimeout = 10 * time.Second
	startTimeout = 5 * time.Minute
)

// notifier reports the server's state to systemd, as sd_notify(3) specifies. It does nothing if the
// server does not run in a unit with Type=notify.
type notifier struct {
	socket string // a leading @ indicates an abstract socket, as in package net
	logger hclog.Logger
}

func newNotifier(logger hclog.Logger) notifier { return notifier{os.Getenv("NOTIFY_SOCKET"), logger} }

// send sends one message. A failure does not stop the server.
func (n notifier) send(message string) {
	if n.socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", n.socket)
	if err == nil {
		defer func() { _ = conn.Close() }()
		_ = conn.SetWriteDeadline(time.Now().Add(notifyTimeout))
		_, err = conn.Write([]byte(message))
	}
	if err != nil {
		n.logger.Warn("cannot notify the service manager at NOTIFY_SOCKET", "error", err)
	}
}

// readiness is the part of a raftnode.Node that a notifier needs.
type readiness interface {
	Ready(context.Context) error
	WaitsForPeers() bool
}

// reportStart sends READY=1 once the server is ready, so that restarts of one server after another
// keep a majority. It sends it earlier after peersTimeout or startTimeout. Until the server is
// ready or ctx is canceled, it sends the cause as the status that systemctl shows.
func (n notifier) reportStart(ctx context.Context, server readiness) {
	start := time.Now()
	waitsSince := start
	for reported := ""; n.socket != ""; {
		err := server.Ready(ctx)
		if err == nil {
			n.send("READY=1\nSTATUS=") // nothing updates the status later, so it must not claim anything
			return
		}
		if !server.WaitsForPeers() {
			waitsSince = time.Now()
		}
		message := "STATUS=not ready: " + safetext.Line(err.Error())
		if time.Since(waitsSince) >= peersTimeout || time.Since(start) >= startTimeout {
			message = "READY=1\n" + message
		}
		if message != reported {
			n.send(message)
			reported = message
		}
		if !ctxtime.Wait(ctx, readyInterval) {
			return
		}
	}
}
