// Package sdnotify reports the state of a process to systemd, as sd_notify(3) specifies.
//
// A server or an agent calls [Notifier.ReportStart], which waits for its readiness, but not for a
// cluster that is down. A process with nothing to wait for calls [Notifier.Ready]. Both must follow
// the installation of the signal handlers, because systemd may send a reload immediately afterwards.
package sdnotify

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/berth/berth/internal/ctxtime"
	"github.com/berth/berth/internal/safetext"
)

const (
	readyInterval = 200 * time.Millisecond
	notifyTimeout = time.Second
	// peersTimeout and startTimeout limit how long a process that is not ready holds back the boot of
	// its machine: while it waits for the cluster, and in all.
	peersTimeout = 10 * time.Second
	startTimeout = 5 * time.Minute
)

// Notifier sends the messages of one process. It does nothing outside a unit with Type=notify.
type Notifier struct {
	socket string // a leading @ indicates an abstract socket, as in package net
	warn   func(message string, args ...any)
}

// New returns the process's notifier. It removes NOTIFY_SOCKET from the environment, so that a child
// process does not report for the unit.
func New(warn func(message string, args ...any)) Notifier {
	n := Notifier{os.Getenv("NOTIFY_SOCKET"), warn}
	_ = os.Unsetenv("NOTIFY_SOCKET") // cannot fail for a valid name
	return n
}

// Ready reports that the process handles requests and signals.
func (n Notifier) Ready() {
	n.send("READY=1\nSTATUS=") // nothing updates the status later, so it must not claim anything
}

// Stopping reports the start of a shutdown.
func (n Notifier) Stopping() { n.send("STOPPING=1") }

// send sends one message. A failure does not stop the process.
func (n Notifier) send(message string) {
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
		n.warn("cannot notify the service manager at NOTIFY_SOCKET", "error", err)
	}
}

// Process is a server or an agent that is starting.
type Process interface {
	// Ready returns why the process cannot serve requests, or nil.
	Ready(context.Context) error
	// WaitsForPeers reports whether it has done its own part, and waits for the cluster.
	WaitsForPeers() bool
}

// ReportStart sends READY=1 once the process is ready, so that restarts of one after another cause
// no outage. It sends it earlier after peersTimeout or startTimeout. Until the process is ready or
// ctx is canceled, it sends the cause as the status that systemctl shows.
func (n Notifier) ReportStart(ctx context.Context, p Process) {
	start := time.Now()
	waitsSince := start
	for reported := ""; n.socket != ""; {
		err := p.Ready(ctx)
		if err == nil {
			n.Ready()
			return
		}
		if !p.WaitsForPeers() {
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
