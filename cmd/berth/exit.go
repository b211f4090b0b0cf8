package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode"
)

// The exit statuses. The table is closed: scripts branch on it.
const (
	exitOther       = 1
	exitUsage       = 2
	exitNotThere    = 3
	exitUnavailable = 4
	exitLost        = 5
	exitUnsettled   = 6
	exitNotAllowed  = 7
	exitCheck       = 8
	exitUnknown     = 9
	exitCannotRun   = 126 // this and the next two as a shell has them
	exitNoCommand   = 127
	exitInterrupted = 130
)

// exitStatus is the exit status for a reason.
func exitStatus(r apiv1.Reason) int {
	switch r {
	case apiv1.ReasonInvalidArgument:
		return exitUsage
	case apiv1.ReasonNotPlaced, apiv1.ReasonLockNotFound, apiv1.ReasonMemberUnknown:
		return exitNotThere
	case apiv1.ReasonNoLeader, apiv1.ReasonNoQuorum, apiv1.ReasonUnreachable, apiv1.ReasonOverloaded, apiv1.ReasonTooStale:
		return exitUnavailable
	case apiv1.ReasonEpochMismatch, apiv1.ReasonLockHeld, apiv1.ReasonLockLost, apiv1.ReasonMemberExpired:
		return exitLost
	case apiv1.ReasonUnsettled:
		return exitUnsettled
	case apiv1.ReasonUnauthenticated, apiv1.ReasonPermissionDenied:
		return exitNotAllowed
	case apiv1.ReasonOutcomeUnknown:
		return exitUnknown
	}
	return exitOther
}

// ranError is an error of a command that was understood.
type ranError struct{ error }

// Unwrap returns the error.
func (e *ranError) Unwrap() error { return e.error }

// endError is what went wrong when a command ended in order, since it was told to.
type endError struct{ error }

// Unwrap returns the error.
func (e *endError) Unwrap() error { return e.error }

// ending marks what went wrong at the end.
func ending(err error) error {
	if err == nil {
		return nil
	}
	return &endError{err}
}

// statusError is an error with an exit status of its own, and perhaps with what to do. Without an error it says nothing:
// that was done already.
type statusError struct {
	status int
	err    error
	next   string
}

// Error is the error's text.
func (e *statusError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit status %d", e.status)
	}
	return e.err.Error()
}

// Unwrap returns the error.
func (e *statusError) Unwrap() error { return e.err }

// usage is the error of a command line that is not understood.
func usage(format string, args ...any) error {
	return &statusError{status: exitUsage, err: fmt.Errorf(format, args...)}
}

// report says on standard error what went wrong, and returns the exit status.
func (a *app) report(ctx context.Context, err error) int {
	var ran *ranError
	var status *statusError
	var call *lookupclient.Error
	var refused *raftnode.RefusedError
	var end *endError
	switch {
	case err == nil:
		return 0
	case ctx.Err() != nil && !errors.As(err, &refused) && !errors.As(err, &end):
		a.fail("", "interrupted", nil, "")
		return exitInterrupted
	case errors.As(err, &status):
		if status.err != nil {
			a.fail("", status.err.Error(), nil, status.next)
		}
		return status.status
	case errors.As(err, &call):
		a.failAfter(call.Reason, call.Message, call.Metadata, call.RetryAfter, nextStep(call))
		return exitStatus(call.Reason)
	case errors.As(err, &refused):
		a.fail("", refused.Err.Error(), nil, refused.Next)
		return exitOther
	case !errors.As(err, &ran):
		a.fail(apiv1.ReasonInvalidArgument, err.Error(), nil, "berth help, or --help after a command")
		return exitUsage
	}
	a.fail("", err.Error(), nil, "")
	return exitOther
}

// fail prints one error of which nobody knows when it is over.
func (a *app) fail(reason apiv1.Reason, message string, metadata map[string]string, next string) {
	a.failAfter(reason, message, metadata, 0, next)
}

// failAfter prints one error: for programs as the API has it. After the time the same may succeed, unless that is zero.
func (a *app) failAfter(reason apiv1.Reason, message string, metadata map[string]string, after time.Duration, next string) {
	if a.printer.Format != output.Table {
		e := &apiv1.Error{Reason: string(reason), Message: message, Metadata: metadata}
		if after > 0 {
			e.RetryAfter = durationpb.New(after)
		}
		b, err := output.Marshal(e, false)
		if err == nil {
			a.say(`{"error":%s}`, safetext.JSON(string(b)))
			return
		}
	}
	if reason != "" {
		message = string(reason) + "  " + message
	}
	// Further lines are indented, so that no text in the message can pass for a hint or an error.
	a.say("error: %s", strings.ReplaceAll(strings.TrimSpace(message), "\n", "\n       "))
	if next != "" {
		a.say("  next: %s", next)
	}
}

// nextStep is what to do about the error of a call.
func nextStep(e *lookupclient.Error) string {
	info, ok := e.Reason.Info()
	if !ok {
		return ""
	}
	fix := info.Fix
	switch permits := e.Metadata["permits"]; {
	case e.Reason == apiv1.ReasonUnreachable && (strings.Contains(e.Message, "tls: ") || strings.Contains(e.Message, "certificate")):
		fix = "Check --server, and --tls-cert, --tls-key and --tls-ca: both ends need certificates of an authority that the other one believes, or both none."
	case e.Reason == apiv1.ReasonLockHeld && permits == "0":
		fix = "Ask for it without --permits, or for another lock: this one can be a semaphore when nobody holds it or waits for it."
	case e.Reason == apiv1.ReasonLockHeld && permits != "":
		fix = "Ask for it with --permits " + permits + ", or for another lock: this one can have another size when nobody holds it or waits for it."
	}
	if e.RetryAfter > 0 {
		fix = strings.Replace(fix, "Retry in a moment", fmt.Sprintf("Retry in %v", e.RetryAfter), 1)
	}
	if kind, key := e.Metadata["kind"], e.Metadata["key"]; kind != "" && key != "" {
		// One pass, and the last: a key can contain a placeholder. A kind never starts with a dash,
		// so the word cannot pass for a flag, whatever the key starts with.
		fix = strings.NewReplacer("KIND/KEY", safetext.Shell(kind+"/"+key), "KIND", safetext.Shell(kind)).Replace(fix)
	}
	return fix + "\n        berth explain " + string(e.Reason)
}
