package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

func (a *app) lockRunCommand() *cobra.Command {
	r := &lockRun{app: a}
	c := command("run NAME -- COMMAND…", "Run a command while holding a lock", r.arguments, func(ctx context.Context, _ []string) error { return r.run(ctx) })
	c.Flags().SetInterspersed(false)
	c.Long = `Take a lock, or wait for it with --wait, run a command while it is held, and give it up when the command has ended. The command finds
the name of the lock in BERTH_LOCK and its token in BERTH_FENCING_TOKEN; give the token to whatever it changes, and have that refuse
smaller ones, unless the lock is shared.

The job is the command and every process that it starts, including a nested lock run. berth stops
the job with SIGTERM, and with SIGKILL after --grace. The lock stays taken for that time.

  The lock is lost    berth stops the job and exits with 5. A lock is lost if it is broken, or if
                      the cluster is unreachable for --ttl.
  TERM, INT, HUP,     berth stops the job, then releases the lock. Repeating the signal changes
  QUIT, ABRT, SEGV…   nothing. After Ctrl-C, Ctrl-\ or a hangup, the job first gets --grace to exit
                      by itself. Under nohup, berth ignores HUP.
  TSTP (Ctrl-Z)       berth suspends the job and itself. If the lock expires in the meantime,
                      berth kills the job when it is resumed.
  USR1, USR2, ALRM…   berth forwards the signal to the command.

SIGKILL and SIGSTOP cannot be caught. After SIGKILL, Linux kills the command, but not the processes
that it started. After SIGSTOP, the whole job keeps running. In both cases the lock expires, and
only the fencing token protects against the job. Outside Linux, berth can stop only the command
itself. If the command exits by itself and no signal was involved, berth leaves its background
processes running, and says so.

The exit status is the command's, as in a shell: 128 plus the number of the signal that killed it,
126 if it cannot be run, and 127 if it does not exist. Flags after the command belong to the
command, even without the dashes before it.`
	c.Example = `  berth lock run nightly --wait 1m -- ./report.sh
  berth lock run db -- sh -c 'import --token "$BERTH_FENCING_TOKEN"'
  berth lock run builds --permits 3 -- make`
	r.flags.add(c, lookupclient.SessionTTLDefault)
	c.Flags().DurationVar(&r.grace, "grace", 5*time.Second, "how long the command may take to end when it has to, at most 1m")
	a.asking(c)
	return c
}

// lockRun is one run of the command.
type lockRun struct {
	*app
	flags   lockFlags
	grace   time.Duration
	name    string
	command []string
}

// arguments takes the name of the lock, the flags that follow it, and the command. berth's flags end where that begins: it may have some that are called
// the same.
func (r *lockRun) arguments(c *cobra.Command, args []string) error {
	if len(args) > 0 {
		r.name, r.command = args[0], args[1:]
		if c.ArgsLenAtDash() < 0 { // else the dashes stood before the name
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
		return errors.New("the name of a lock and a command are needed: berth lock run nightly -- ./report.sh")
	}
	return nil
}

const (
	// delayMargin is how much longer than its grace a lost lock stays taken: what it takes to kill a process.
	delayMargin = time.Second
	// lostTimeout bounds the attempt to tell the cluster of the end of a session whose lock was lost: often it cannot be reached.
	lostTimeout = time.Second
)

func (r *lockRun) run(ctx context.Context) error {
	mode, err := r.flags.mode()
	if err != nil {
		return err
	}
	if r.grace < 0 || r.grace > time.Minute {
		return usage("--grace %v: 0 to %v is allowed", r.grace, time.Minute)
	}
	if err := placement.ValidateLockName(r.name); err != nil {
		return usage("%v", err)
	}
	return r.attend(func(c *lookupclient.Client) error { return r.hold(ctx, c, mode) })
}

// hold opens a session, waits for the lock, runs the command and gives all of it up.
func (r *lockRun) hold(ctx context.Context, c *lookupclient.Client, mode placement.LockMode) error {
	begun := time.Now()
	opening, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	s, err := c.OpenSession(opening, lookupclient.SessionConfig{Holder: r.flags.holder, TTL: r.flags.ttl, Owner: "berth lock run"})
	if err != nil {
		return err
	}
	lock, err := r.acquire(ctx, c, s, lookupclient.LockOptions{Mode: mode, Permits: r.flags.permits, Delay: r.grace + delayMargin})
	if err != nil {
		r.close(ctx, s, r.timeout)
		return err
	}
	r.say("lock %s acquired, token %d (waited %v)", r.name, lock.Token, time.Since(begun).Round(100*time.Millisecond))
	held := time.Now()
	runErr := r.child(ctx, lock)
	lost, took := lock.Check(), time.Since(held).Round(100*time.Millisecond)
	var survivors *survivorsError
	switch {
	case errors.As(runErr, &survivors):
		r.say("note: %v; the lock is left to expire", survivors)
	case lost != nil:
		r.close(ctx, s, min(r.timeout, lostTimeout))
	default:
		r.close(ctx, s, r.timeout)
		r.say("lock %s released after %v", r.name, took)
	}
	if lost != nil {
		return &statusError{status: exitLost, err: fmt.Errorf("lock %s was lost after %v: %w", r.name, took, lost), next: "what the command did since is fenced off where tokens are looked at; run it again"}
	}
	return runErr
}

// acquire waits for the lock.
func (r *lockRun) acquire(ctx context.Context, c *lookupclient.Client, s *lookupclient.Session, o lookupclient.LockOptions) (*lookupclient.Lock, error) {
	if r.flags.wait == 0 {
		ctx, cancel := context.WithTimeout(ctx, r.timeout)
		defer cancel()
		return s.TryAcquire(ctx, r.name, o)
	}
	waiting, cancel := context.WithTimeout(ctx, r.flags.wait)
	defer cancel()
	switch _, err := apiv1.NewLocksClient(c.Conn()).GetLock(waiting, &apiv1.GetLockRequest{Name: r.name}); {
	case errors.Is(err, lookupclient.ErrLockHeld):
		r.say("waiting: %v", err) // for what no holder of the lock explains
	case errors.Is(err, lookupclient.ErrUnavailable):
		return nil, err // as long as it was to wait: whether the lock is free is not known
	}
	lock, err := s.Acquire(waiting, r.name, o)
	if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, lookupclient.ErrUnknown) { // else no server answered any more
		return nil, &statusError{status: exitLost, err: fmt.Errorf("lock %s is not free after %v", r.name, r.flags.wait), next: "berth lock get shows who holds it; --wait waits for longer"}
	}
	return lock, err
}

// close gives everything up, also when the command was interrupted.
func (r *lockRun) close(ctx context.Context, s *lookupclient.Session, within time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within)
	defer cancel()
	if err := s.Close(ctx); err != nil {
		r.say("note: the cluster could not be told, so the lock is free when its lease is over: %v", err)
	}
}

// child runs the command until it exits, the lock is lost, or berth receives a stop signal.
func (r *lockRun) child(ctx context.Context, lock *lookupclient.Lock) error {
	cmd := exec.Command(r.command[0], r.command[1:]...)
	cmd.Env = append(os.Environ(), "BERTH_LOCK="+r.name, fmt.Sprintf("BERTH_FENCING_TOKEN=%d", lock.Token))
	c := &lockedCommand{lock: lock, grace: r.grace, note: r.say}
	status, err := c.run(ctx, cmd)
	var survivors *survivorsError
	switch {
	case err == nil && status != 0:
		return ending(&statusError{status: status}) // also after a stop signal
	case err == nil || errors.As(err, &survivors):
		return err
	case errors.Is(err, context.Canceled):
		return &statusError{status: exitInterrupted, err: errors.New("interrupted")}
	case errors.Is(err, exec.ErrNotFound) || errors.Is(err, os.ErrNotExist):
		return &statusError{status: exitNoCommand, err: fmt.Errorf("%s: there is no such command", r.command[0])}
	}
	return &statusError{status: exitCannotRun, err: fmt.Errorf("%s cannot be run: %w", r.command[0], err)}
}
