package servecmd

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/internal/safetext"
)

const (
	readyInterval = 200 * time.Millisecond
	notifyTimeout = time.Second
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

// reportReady sends READY=1 once ready returns nil, unless ctx is canceled first. Until then, it
// sends the cause as the status that systemctl shows.
func (n notifier) reportReady(ctx context.Context, ready func(context.Context) error) {
	for reported := ""; n.socket != ""; {
		err := ready(ctx)
		if err == nil {
			n.send("READY=1\nSTATUS=") // nothing updates the status later, so it must not claim anything
			return
		}
		if status := "STATUS=not ready: " + safetext.Line(err.Error()); status != reported {
			n.send(status)
			reported = status
		}
		select {
		case <-time.After(readyInterval):
		case <-ctx.Done():
			return
		}
	}
}
