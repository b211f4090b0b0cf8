package clientcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/lockjob"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

func lockRunCommand(a *cli.App) *cobra.Command {
	r := &lockRunCmd{App: a}
	c := cli.NewCommand("run NAME -- COMMAND…", "Run a command while holding a lock", r.parseArgs,
		func(ctx context.Context, _ []string) error { return r.run(ctx) })
	c.Flags().SetInterspersed(false)
	c.Long = `Acquire a lock, waiting up to --wait, run a command while the lock is held, and release the lock
when its job ends. The command gets the lock's name in BERTH_LOCK and its token in
BERTH_FENCING_TOKEN. Pass the token to every resource that the command changes and, unless the lock
is shared, have the resource reject smaller tokens.

The job is the command and every process that it starts, including a nested lock run. If the
command exits by itself, berth waits for its background processes, unless they have their own
session, as after setsid. berth stops a job with SIGTERM, and with SIGKILL after --grace. The lock
stays taken for that time.

  The lock is lost    berth stops the job and exits with 5. A shell script with a trap gets SIGTERM
                      first, and is killed if its step outlasts half of --grace. A lock is lost if
                      it is broken, or if the cluster is unreachable for --ttl.
  TERM, INT, HUP,     berth stops the job, then releases the lock. All processes get SIGTERM, except
  QUIT, ABRT, SEGV…   those that start later, such as the commands of a trap. So a script continues
                      after a trap that lacks exit, unless you set --no-new-commands. Repeating the
                      signal changes nothing. After Ctrl-C, Ctrl-\ or a hangup, the job first gets
                      --grace to exit by itself. Under nohup, berth ignores HUP.
  TSTP (Ctrl-Z)       berth suspends the job and itself. If the lock expires in the meantime,
                      berth kills the job when it is resumed.
  USR1, USR2, ALRM…   berth forwards the signal to the command.
  KILL                The whole job is killed, and the lock expires.
  STOP                The job keeps running, and the lock expires. Only the fencing token protects
                      against the job.

Outside Linux, berth tracks and stops only the command itself.

The exit status is the command's, as in a shell: 128 plus the number of the signal that killed it,
126 if it cannot be run, and 127 if it does not exist. Flags after the command belong to the
command, even without the dashes before it.`
	c.Example = `  berth lock run nightly --wait 1m -- ./report.sh
  berth lock run nightly --quiet --conflict-exit-code 0 -- ./report.sh
  berth lock run db -- sh -c 'import --token "$BERTH_FENCING_TOKEN"'
  berth lock run builds --permits 3 -- make`
	r.flags.addTo(c, lookupclient.SessionTTLDefault)
	c.Flags().DurationVar(&r.grace, "grace", 5*time.Second, "time between SIGTERM and SIGKILL when the job is stopped, at most 1m")
	c.Flags().BoolVar(&r.noNewCommands, "no-new-commands", false,
		"also send SIGTERM to the commands that a stopped job starts, including those of a trap")
	c.Flags().BoolVarP(&r.quiet, "quiet", "q", false, "print nothing if the lock is acquired, released or busy")
	cli.IgnoreEnvironment(c.Flags(), "quiet") // scripts set BERTH_QUIET for berth place
	c.Flags().IntVar(&r.conflictStatus, "conflict-exit-code", cli.ExitLost,
		"exit status if the lock is busy, or still busy after --wait, 0 to 255; never 0 while a restored cluster grants no locks")
	a.AddClientFlags(c)
	return c
}

// lockRunCmd implements berth lock run.
type lockRunCmd struct {
	*cli.App
	flags          lockFlags
	grace          time.Duration
	noNewCommands  bool
	quiet          bool
	conflictStatus int
	name           string
	command        []string
}

// parseArgs splits args into the lock's name, berth's flags and the command. berth's flags end
// where the command begins, with or without "--", because the command may have flags with the same
// names.
func (r *lockRunCmd) parseArgs(c *cobra.Command, args []string) error {
	if len(args) > 0 {
		r.name, r.command = args[0], args[1:]
		if c.ArgsLenAtDash() < 0 { // otherwise "--" came before the name
			if err := c.ParseFlags(r.command); err != nil {
				return err
			}
			r.command = c.Flags().Args()
		}
	}
	if help, err := c.Flags().GetBool("help"); err == nil && help {
		return pflag.ErrHelp
	}
	if len(r.command) == 0 {
		return errors.New("a lock name and a command are required, for example: berth lock run nightly -- ./report.sh")
	}
	return nil
}

const (
	// delayMargin is added to the grace to get the lock-delay. It covers the time to kill a
	// process.
	delayMargin = time.Second
	// lostCloseTimeout bounds closing a session whose lock was lost, because the cluster is then
	// often unreachable.
	lostCloseTimeout = time.Second
	// explainTimeout bounds a call that only explains why the lock is busy.
	explainTimeout = time.Second
)

func (r *lockRunCmd) run(ctx context.Context) error {
	mode, err := r.flags.mode()
	if err != nil {
		return err
	}
	if r.grace < 0 || r.grace > time.Minute {
		return cli.Usagef("invalid --grace %v: must be between 0 and %v", r.grace, time.Minute)
	}
	if r.conflictStatus < 0 || r.conflictStatus > 255 {
		return cli.Usagef("invalid --conflict-exit-code %d: must be between 0 and 255", r.conflictStatus)
	}
	if err := placement.ValidateLockName(r.name); err != nil {
		return cli.Usagef("%v", err)
	}
	return r.WithLongLivedClient(func(c *lookupclient.Client) error { return r.runLocked(ctx, c, mode) })
}

// runLocked opens a session, acquires the lock, runs the command and closes the session.
func (r *lockRunCmd) runLocked(ctx context.Context, c *lookupclient.Client, mode placement.LockMode) error {
	start := time.Now()
	w := &lockWaiter{lockRunCmd: r, client: c}
	w.options = lookupclient.LockOptions{Mode: mode, Permits: r.flags.permits, Delay: r.grace + delayMargin}
	lock, err := w.wait(ctx)
	if err != nil {
		return r.notStarted(ctx, c, err)
	}
	s := w.session
	r.logProgress("lock %s acquired, token %d (waited %v)", r.name, lock.Token, time.Since(start).Round(100*time.Millisecond))
	held := time.Now()
	runErr := r.runCommand(ctx, lock)
	lost, took := lock.Check(), time.Since(held).Round(100*time.Millisecond)
	survivors, hasSurvivors := errors.AsType[*lockjob.SurvivorsError](runErr)
	switch {
	case hasSurvivors:
		r.Logf("note: %v; the lock is left to expire", survivors)
	case lost != nil:
		r.closeSession(ctx, s, min(r.Timeout, lostCloseTimeout))
	default:
		r.closeSession(ctx, s, r.Timeout)
		r.logProgress("lock %s released after %v", r.name, took)
	}
	if lost != nil {
		return &cli.ExitError{
			Status: cli.ExitLost,
			Err:    fmt.Errorf("lock %s was lost after %v: %w", r.name, took, lost),
			Hint:   "resources that check the token reject the command's later writes; run it again",
		}
	}
	return runErr
}

// logProgress prints a line that reports no problem.
func (r *lockRunCmd) logProgress(format string, args ...any) {
	if !r.quiet {
		r.Logf(format, args...)
	}
}

// notStartedSuffix ends the message of an error that has kept the command from running.
const notStartedSuffix = "; the command was not started"

// notStarted returns the result of a run that has not acquired its lock.
func (r *lockRunCmd) notStarted(ctx context.Context, c *lookupclient.Client, err error) error {
	if ctx.Err() != nil {
		return err // it is reported as an interruption
	}
	if isBusy(err) {
		return r.reportBusy(ctx, c, err)
	}
	call, ok := errors.AsType[*lookupclient.Error](err)
	if !ok {
		return fmt.Errorf("%w%s", err, notStartedSuffix)
	}
	explained := *call // Report prints only the call's own message
	explained.Message += notStartedSuffix
	if call.Reason == apiv1.ReasonOutcomeUnknown && r.Printer.Format == output.Table {
		// The usual hint, to retry with the same request ID, does not apply. JSON has no hints.
		return &cli.ExitError{
			Status: cli.ExitUnknown,
			Err:    fmt.Errorf("%s  %s", call.Reason, explained.Message),
			Hint:   "check the cluster with berth status and run the command again, or increase --wait",
		}
	}
	return &explained
}

// reportBusy returns the result of a run whose lock is busy. If a restore is the cause, no machine runs the
// job, so the run must not look like one that another machine has won.
func (r *lockRunCmd) reportBusy(ctx context.Context, c *lookupclient.Client, busy error) error {
	restored := r.restoreError(ctx, c, busy)
	if !r.quiet {
		r.Report(ctx, busy)
	} else if restored != nil && r.Printer.Format == output.Table {
		r.Logf("note: the command was not started: %v", restored)
	}
	if restored != nil && r.conflictStatus == 0 {
		return &cli.ExitError{Status: cli.ExitLost}
	}
	return &cli.ExitError{Status: r.conflictStatus}
}

// restoreError returns the cluster's explanation if the lock is busy only because of a restore, and otherwise nil.
func (r *lockRunCmd) restoreError(ctx context.Context, c *lookupclient.Client, busy error) error {
	if call, ok := errors.AsType[*lookupclient.Error](busy); ok && call.Metadata["token"] != "" {
		return nil // the lock has a holder
	}
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	_, err := apiv1.NewLocksClient(c.Conn()).GetLock(ctx, &apiv1.GetLockRequest{Name: r.name})
	if !errors.Is(err, lookupclient.ErrLockHeld) { // GetLock has that error only after a restore
		return nil
	}
	return err
}

func (r *lockRunCmd) noteNewCommand() {
	if r.Printer.Format == output.Table { // programs parse a JSON error
		r.logProgress("note: the stopped job has started a command, which may run until --grace ends; " +
			"--no-new-commands would stop it, even if it is a cleanup")
	}
}

func (r *lockRunCmd) noteBackgroundSteps(pids string) {
	// Even with --quiet, because a daemon would make every later run of a cron job skip silently.
	if r.Printer.Format == output.Table { // programs parse a JSON error
		r.Logf("note: keeping the lock until the command's background processes exit%s; start a daemon with setsid", pids)
	}
}

// closeSession closes the session, which releases the lock, even if ctx is canceled.
func (r *lockRunCmd) closeSession(ctx context.Context, s *lookupclient.Session, within time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within)
	defer cancel()
	if err := s.Close(ctx); err != nil {
		r.Logf("note: cannot release the lock, so it becomes free when its lease expires: %v", err)
	}
}

// runCommand runs the command until it exits, the lock is lost, or berth receives a stop signal.
func (r *lockRunCmd) runCommand(ctx context.Context, lock *lookupclient.Lock) error {
	cmd := exec.Command(r.command[0], r.command[1:]...)
	cmd.Env = append(os.Environ(), "BERTH_LOCK="+r.name, fmt.Sprintf("BERTH_FENCING_TOKEN=%d", lock.Token))
	c := &lockjob.Runner{
		Lock: lock, Grace: r.grace, NoNewCommands: r.noNewCommands,
		OnNewCommand: r.noteNewCommand, OnBackgroundSteps: r.noteBackgroundSteps, Logf: r.Logf,
	}
	status, err := c.Run(ctx, cmd)
	_, hasSurvivors := errors.AsType[*lockjob.SurvivorsError](err)
	switch {
	case err == nil && status != 0:
		return cli.DuringShutdown(&cli.ExitError{Status: status}) // also after a stop signal
	case err == nil || hasSurvivors:
		return err
	case errors.Is(err, context.Canceled):
		return &cli.ExitError{Status: cli.ExitInterrupted, Err: errors.New("interrupted")}
	}
	return startError(r.command[0], err)
}

// shellSyntax has the characters that suggest a shell's command line instead of a program's name.
const shellSyntax = " \t\n|&;<>()$`*="

// startError explains why a program could not be started.
func startError(program string, err error) error {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist) {
		e := &cli.ExitError{Status: cli.ExitNoCommand, Err: fmt.Errorf("%s: command not found", program)}
		if strings.ContainsAny(program, shellSyntax) {
			e.Hint = "berth runs the command without a shell; if it needs one, use: sh -c 'COMMAND'"
		}
		return e
	}
	e := &cli.ExitError{Status: cli.ExitCannotRun, Err: fmt.Errorf("cannot run %s: %w", program, err)}
	if errors.Is(err, syscall.ENOEXEC) {
		e.Hint = "if it is a shell script, make #!/bin/sh its first line, or run it with sh"
	}
	return e
}
