package lockjob

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/berth/berth/cmd/internal/proctree"
)

// stopSignals make lock run stop its job. They are the signals that terminate a Go program by
// default. A fault in berth itself still panics: the runtime reports only signals sent by kill(2).
var stopSignals = []os.Signal{
	syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGABRT, syscall.SIGILL,
	syscall.SIGTRAP, syscall.SIGBUS, syscall.SIGFPE, syscall.SIGSEGV, syscall.SIGSYS,
}

// suspendSignals make lock run suspend its job and itself.
var suspendSignals = []os.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU}

func isSuspendSignal(sig os.Signal) bool { return slices.Contains(suspendSignals, sig) }

// isStopSignal also covers the signals that only some systems have.
func isStopSignal(sig syscall.Signal) bool {
	name := unix.SignalName(sig)
	return slices.Contains(stopSignals, os.Signal(sig)) || name == "SIGSTKFLT" || name == "SIGEMT"
}

// catchSignals returns a context that the first stop signal cancels, and a channel with the signals
// that lock run has to handle or forward. The handlers stay until the process exits, so that a
// repeated signal cannot terminate berth before it has stopped the job and released the lock.
func catchSignals(ctx context.Context) (context.Context, chan os.Signal) {
	var stop, other []os.Signal
	for sig := syscall.Signal(1); sig <= proctree.SignalMax; sig++ {
		switch {
		case sig == syscall.SIGKILL || sig == syscall.SIGSTOP: // cannot be caught
		case sig == syscall.SIGURG || sig == syscall.SIGPROF: // used by the Go runtime
		case sig == syscall.SIGPIPE: // also raised by berth's own writes, so it is not forwarded
			signal.Notify(make(chan os.Signal, 1), sig)
		case (sig == syscall.SIGHUP || isSuspendSignal(sig)) && proctree.IgnoredByParent(sig): // as under nohup
		case isStopSignal(sig):
			stop = append(stop, sig)
		default:
			other = append(other, sig)
		}
	}
	// os/signal drops a signal if the channel is full, so leave room for a burst.
	signals := make(chan os.Signal, 4*proctree.SignalMax)
	signal.Notify(signals, other...)
	ctx, _ = signal.NotifyContext(ctx, stop...)
	return ctx, signals
}

// ignoreSuspendSignals is for the time after the job. os/signal cannot restore the default action
// of these signals, and a handler for SIGTTOU would make a write to the terminal retry forever.
func ignoreSuspendSignals() { signal.Ignore(suspendSignals...) }

// canceledBy reports whether a signal has canceled ctx.
func canceledBy(ctx context.Context, sig os.Signal) bool {
	return ctx.Err() != nil && strings.HasPrefix(context.Cause(ctx).Error(), sig.String())
}

// sentByTerminal reports whether ctx was canceled by a signal that the terminal has also sent to
// the command: Ctrl-C, Ctrl-\ or a hangup.
func sentByTerminal(ctx context.Context) bool {
	if canceledBy(ctx, syscall.SIGHUP) {
		// A shell signals the whole job. Without a shell, only the session leader gets the signal.
		session, err := unix.Getsid(0)
		return err == nil && session != os.Getpid()
	}
	if !canceledBy(ctx, syscall.SIGINT) && !canceledBy(ctx, syscall.SIGQUIT) {
		return false
	}
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false // there is no terminal
	}
	defer func() { _ = tty.Close() }()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}
