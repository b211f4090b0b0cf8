package clientcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/internal/safetext"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// lockCmd implements the subcommands of berth lock, except run.
type lockCmd struct {
	*cli.App
}

// Lock returns the command berth lock.
func Lock(a *cli.App) *cobra.Command {
	cmd := &lockCmd{App: a}
	return cli.NewGroup("lock", "Use and inspect locks with fencing tokens",
		lockRunCommand(a), cmd.acquireCommand(), cmd.renewCommand(), cmd.releaseCommand(),
		cmd.getCommand(), cmd.listCommand(), cmd.breakCommand(), cmd.sessionsCommand())
}

// lockFlags holds the flags for acquiring a lock.
type lockFlags struct {
	shared  bool
	permits uint32
	ttl     time.Duration
	wait    time.Duration
	delay   time.Duration
	holder  string
}

func (f *lockFlags) addTo(c *cobra.Command, ttl time.Duration) {
	host, _ := os.Hostname()
	c.Flags().BoolVar(&f.shared, "shared", false, "acquire the lock in shared mode (default: exclusive)")
	c.Flags().Uint32Var(&f.permits, "permits", 0, "acquire one permit of a semaphore of this size")
	c.Flags().DurationVar(&f.ttl, "ttl", ttl, "how long the lock lasts without renewal, 1s to 5m")
	c.Flags().DurationVar(&f.wait, "wait", 0, "how long to wait for the lock (0: do not wait)")
	c.Flags().StringVar(&f.holder, "holder", fmt.Sprintf("%s/%d", host, os.Getpid()), "holder name, shown by lock get and lock list")
	c.Flags().Lookup("holder").DefValue = "host/pid"
}

// mode validates the flags and returns the lock mode.
func (f *lockFlags) mode() (placement.LockMode, error) {
	session := placement.Session{TTL: f.ttl, Holder: f.holder}
	if err := session.Validate(); err != nil {
		if field, ok := errors.AsType[*placement.SessionError](err); ok { // the fields have the same names as the flags
			return 0, cli.Usagef("invalid --%s: %s", field.Field, field.Rule)
		}
		return 0, cli.Usagef("%v", err)
	}
	switch {
	case f.shared && f.permits != 0:
		return 0, cli.Usagef("--shared cannot be combined with --permits")
	case f.wait < 0:
		return 0, cli.Usagef("invalid --wait %v: must not be negative", f.wait)
	case f.shared:
		return placement.LockShared, nil
	case f.permits != 0:
		return placement.LockPermit, nil
	}
	return placement.LockExclusive, nil
}

func (cmd *lockCmd) acquireCommand() *cobra.Command {
	var f lockFlags
	c := cli.NewCommand("acquire NAME", "Acquire a lock in a new session", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			mode, err := f.mode()
			if err != nil {
				return err
			}
			return cmd.WithClient(func(c *lookupclient.Client) error { return cmd.acquireLock(ctx, c, args[0], mode, &f) })
		})
	c.Long = `Acquire a lock for a script. The lock gets its own session, which lasts for --ttl from the grant and
from each berth lock renew.

A script that is paused for longer than the TTL loses the lock and may not notice. So pass the token
to the resource that the lock protects and, unless the lock is shared, have the resource reject
smaller tokens. To run a single command under a lock, use berth lock run, which does the renewing.`
	c.Example = `  berth lock acquire nightly --ttl 1m --wait 30s -o json`
	f.addTo(c, 30*time.Second)
	c.Flags().DurationVar(&f.delay, "delay", 0, "lock-delay: how long the lock stays unavailable after its session expires, at most 5m")
	cmd.AddClientFlags(c)
	return c
}

const (
	// acquireWaitMax is the longest that a single call can wait for a lock.
	acquireWaitMax = 50 * time.Second
	// renewAfter is the wait after which a lock is renewed as soon as it is granted, because the
	// caller has to count the TTL from when it sent the request.
	renewAfter = time.Second
)

func (cmd *lockCmd) acquireLock(ctx context.Context, c *lookupclient.Client, name string, mode placement.LockMode, f *lockFlags) error {
	if f.wait > acquireWaitMax {
		return cli.Usagef("invalid --wait %v: must be at most %v; berth lock run can wait longer", f.wait, acquireWaitMax)
	}
	ctx, cancel := context.WithTimeout(ctx, f.wait+cmd.Timeout)
	defer cancel()
	locks, asked := apiv1.NewLocksClient(c.Conn()), time.Now()
	resp, err := locks.AcquireLock(ctx, &apiv1.AcquireLockRequest{
		Name: name, Mode: apiv1.LockMode_Name(mode), Permits: f.permits, Wait: durationpb.New(f.wait), Delay: durationpb.New(f.delay),
		Ttl: durationpb.New(f.ttl), Holder: f.holder,
	})
	if err != nil {
		return err
	}
	if time.Since(asked) > min(renewAfter, f.ttl/4) {
		// If this fails, the session ID is never printed, and the session expires with its lease.
		if _, err := locks.RenewLock(ctx, &apiv1.RenewLockRequest{Name: resp.Name, Session: resp.Session, Token: resp.Token}); err != nil {
			return err
		}
	}
	return cmd.Printer.Print(resp, func(r *output.Rows) {
		r.Row("LOCK", "TOKEN", "SESSION", "TTL")
		r.Row(resp.Name, resp.Token, resp.Session, resp.Ttl.AsDuration())
	})
}

func (cmd *lockCmd) renewCommand() *cobra.Command {
	var req apiv1.RenewLockRequest
	c := cli.NewCommand("renew NAME", "Renew a lock for another TTL", cobra.ExactArgs(1), func(ctx context.Context, args []string) error {
		req.Name = args[0]
		return cmd.WithClient(func(c *lookupclient.Client) error {
			ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
			defer cancel()
			resp, err := apiv1.NewLocksClient(c.Conn()).RenewLock(ctx, &req)
			if err != nil {
				return err
			}
			for _, l := range resp.Lost {
				cmd.Logf("the session has lost another lock, %s with token %d: stop the work that it protects", l.Name, l.Token)
			}
			return cmd.Printer.Print(resp, func(r *output.Rows) {
				r.Row("LOCK", "TOKEN", "SESSION", "TTL")
				r.Row(req.Name, resp.Token, req.Session, resp.Ttl.AsDuration())
			})
		})
	})
	c.Long = `Renew a lock for another TTL, counted from the start of this command. If it fails with LOCK_LOST
(exit status 5), immediately stop the work that the lock protects.`
	sessionFlag(c, &req.Session)
	cmd.AddClientFlags(c)
	return c
}

func sessionFlag(c *cobra.Command, session *uint64) {
	c.Flags().Uint64Var(session, "session", 0, "session ID printed by berth lock acquire (required)")
	_ = c.MarkFlagRequired("session")
}

func (cmd *lockCmd) releaseCommand() *cobra.Command {
	req := apiv1.ReleaseLockRequest{Close: true}
	c := cli.NewCommand("release NAME", "Release a lock and close its session", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			req.Name = args[0]
			return cmd.WithClient(func(c *lookupclient.Client) error {
				ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
				defer cancel()
				resp, err := apiv1.NewLocksClient(c.Conn()).ReleaseLock(ctx, &req)
				// the session still holds the lock, so a script must not see LOCK_LOST
				if call, ok := errors.AsType[*lookupclient.Error](err); ok && call.Metadata["ownToken"] != "" {
					call.Reason = apiv1.ReasonInvalidArgument
				}
				if err != nil {
					return err
				}
				return cmd.Printer.Print(resp, func(r *output.Rows) {
					r.Row("LOCK", "SESSION", "STATE")
					r.Row(req.Name, req.Session, "released")
				})
			})
		})
	c.Long = `Release a lock and close its session. Run this only after the protected work has stopped, because
the next waiter is granted the lock immediately.

If the name, session or token is wrong, the release is rejected and nothing changes. The exit status
is 2 if the session holds the lock under another token.`
	sessionFlag(c, &req.Session)
	c.Flags().Uint64Var(&req.Token, "token", 0, "release only if the lock is held with this token (0: any token)")
	cmd.AddClientFlags(c)
	return c
}

func (cmd *lockCmd) getCommand() *cobra.Command {
	var from source.Flags
	c := cli.NewCommand("get NAME", "Show the holders and waiters of a lock", cobra.ExactArgs(1),
		func(ctx context.Context, args []string) error {
			return from.Read(cmd.App, func(conn grpc.ClientConnInterface) error {
				ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
				defer cancel()
				resp, err := apiv1.NewLocksClient(conn).GetLock(ctx, &apiv1.GetLockRequest{Name: args[0]})
				if err != nil {
					return err
				}
				return cmd.Printer.Print(resp, func(r *output.Rows) { lockTable(r, resp.Lock) })
			})
		})
	from.AddTo(c)
	cmd.AddClientFlags(c)
	return c
}

// lockTable prints one lock, with a row for each claim.
func lockTable(r *output.Rows, l *apiv1.Lock) {
	r.Row("LOCK", "STATE", "TOKEN", "HOLDER", "MODE", "LEFT", "SESSION")
	for _, c := range l.Claims {
		r.Row(l.Name, claimState(c), c.Token, c.Holder, lockMode(l, c), timeLeftText(c), c.Session)
	}
	if more := int(l.Held+l.Waiting) - len(l.Claims); more > 0 {
		r.Line("and %s more", humanize.Comma(int64(more)))
	}
}

func claimState(c *apiv1.LockClaim) string {
	switch {
	case c.Lost != apiv1.LockClaim_KEPT:
		return "lost, " + strings.ToLower(c.Lost.String())
	case c.Held:
		return "held"
	}
	return "waiting"
}

func lockMode(l *apiv1.Lock, c *apiv1.LockClaim) string {
	if l.Permits > 0 {
		return fmt.Sprintf("1 of %d", l.Permits)
	}
	return strings.ToLower(c.Mode.String())
}

// timeLeftText returns how long a claim lasts without renewal or, for a lost claim, how long it
// still blocks others.
func timeLeftText(c *apiv1.LockClaim) string {
	if c.Left == nil {
		return ""
	}
	return fmt.Sprint(c.Left.AsDuration().Round(100 * time.Millisecond))
}

func (cmd *lockCmd) listCommand() *cobra.Command {
	var from source.Flags
	var limit uint32
	var all bool
	var req apiv1.ListLocksRequest
	c := cli.NewCommand("list", "List locks with their holders and waiters", cobra.NoArgs, func(ctx context.Context, _ []string) error {
		if limit == 0 {
			return cli.Usagef("invalid --limit 0: must be at least 1; use --all for no limit")
		}
		return from.Read(cmd.App, func(conn grpc.ClientConnInterface) error { return cmd.listLocks(ctx, conn, &req, limit, all) })
	})
	c.Long = `List the locks that have holders or waiters, sorted by name. Each page is read separately, so the
pages may show different states.`
	c.Flags().Uint32Var(&limit, "limit", 50, "maximum number of locks to show")
	c.Flags().BoolVar(&all, "all", false, "show all locks")
	c.Flags().StringVar(&req.PageToken, "page", "", "start after this lock name")
	from.AddTo(c)
	cmd.AddClientFlags(c)
	return c
}

func (cmd *lockCmd) listLocks(
	ctx context.Context, conn grpc.ClientConnInterface, req *apiv1.ListLocksRequest, limit uint32, showAll bool,
) error {
	var all apiv1.ListLocksResponse
	err := paginate(limit, showAll, func(size uint32) (n int, more bool, err error) {
		ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
		defer cancel()
		req.PageSize = size
		resp, err := apiv1.NewLocksClient(conn).ListLocks(ctx, req)
		if err != nil {
			return 0, false, err
		}
		all.Locks, all.Read, all.NextPageToken = append(all.Locks, resp.Locks...), resp.Read, resp.NextPageToken
		req.PageToken = resp.NextPageToken
		return len(resp.Locks), req.PageToken != "", nil
	})
	if err != nil {
		return err
	}
	err = output.List(&cmd.Printer, &all, all.Locks, func(r *output.Rows) {
		r.Row("LOCK", "TOKEN", "HOLDER", "MODE", "HELD", "WAITING", "LEFT", "STATE")
		for _, l := range all.Locks {
			first := l.Claims[0]
			r.Row(l.Name, first.Token, first.Holder, lockMode(l, first), l.Held, l.Waiting, timeLeftText(first), claimState(first))
		}
	})
	if err == nil && all.NextPageToken != "" {
		noteMore(cmd.App, "showing %s; for more, use --page %s, or --all",
			humanize.Comma(int64(len(all.Locks))), safetext.Shell(all.NextPageToken))
	}
	return err
}

func (cmd *lockCmd) breakCommand() *cobra.Command {
	var req apiv1.BreakLockRequest
	c := cli.NewCommand("break NAME", "Force-release a lock", cobra.ExactArgs(1), func(ctx context.Context, args []string) error {
		req.Name = args[0]
		return cmd.WithClient(func(c *lookupclient.Client) error {
			ctx, cancel := context.WithTimeout(ctx, cmd.Timeout)
			defer cancel()
			resp, err := apiv1.NewLocksClient(c.Conn()).BreakLock(ctx, &req)
			if err != nil {
				return err
			}
			if resp.FreeIn != nil {
				cmd.Logf("the lock becomes free when its holder releases it, or in %v at the latest",
					resp.FreeIn.AsDuration().Round(100*time.Millisecond))
			}
			return cmd.Printer.Print(resp, func(r *output.Rows) {
				if resp.Lock == nil {
					r.Row("LOCK", "STATE")
					r.Row(req.Name, "free")
					return
				}
				lockTable(r, resp.Lock)
			})
		})
	})
	c.Long = `Revoke a lock from a holder that keeps its session alive but does not release the lock. The holder
is notified with its next keepalive. Another client is granted the lock only after the holder has
released it, or after every lease that the holder may rely on has expired. Breaking a lock therefore
never creates two holders.`
	c.Flags().Uint64Var(&req.Token, "token", 0, "break only the claim with this token, held or waiting (0: all holders)")
	cmd.AddClientFlags(c)
	return c
}
