// Command berth is the one binary: a server of a cluster, a demo member, and the command line for people and scripts. Run
// `berth help`, or begin with `berth dev`.
//
// The files follow the commands. What they share is in app.go (flags, the client), flagvalues.go, environment.go, exit.go
// (errors and exit codes) and stream.go (identities by the thousand). cmd/internal/output prints, cmd/internal/localcluster runs the
// servers and members of `berth dev` and `berth demo` as processes.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx := context.Background()
	if !signal.Ignored(syscall.SIGHUP) { // as it is under nohup
		// For good: when a terminal is closed it comes twice, from the shell and, when that has ended, from the system.
		ctx, _ = signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	ctx, cancel := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, cancel) // the next one ends the process at once
	a := &app{in: os.Stdin, out: os.Stdout, err: os.Stderr}
	os.Exit(a.run(ctx, os.Args[1:]))
}
