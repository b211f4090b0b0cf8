package raftnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/berth/berth/fsm"
	"github.com/berth/berth/raftnode/internal/peers/bootstrap"
)

// stop begins to shut the server down because of err. It does not wait.
func (n *Node) stop(err error) {
	if e, ok := errors.AsType[*bootstrap.Error](err); ok {
		err = &RefusedError{Err: e.Err, Next: e.Hint}
	} else if errors.Is(err, fsm.ErrFeatureLevel) {
		err = refused(fmt.Errorf("%w: %w", ErrVersion, err),
			"start this server with the version that the others run, and the same command line")
	}
	n.cancel(err)
}

// failStop stops the server because its disk or memory can no longer be trusted. It closes Raft's
// connections first, so that no peer sees what Raft does after a disk error. It then exits the
// process, unless the cause is an unsupported feature level or Seams.KeepProcess is set.
func (n *Node) failStop(err error) {
	if n.port != nil {
		n.port.CloseStreams()
	}
	n.config.Logger.Error("fatal error; stopping the server", "error", err)
	if errors.Is(err, fsm.ErrFeatureLevel) {
		n.stop(err)
		return
	}
	if !n.config.Seams.KeepProcess {
		if n.config.LogQueue != nil {
			n.config.LogQueue.Flush()
		}
		exit(failStopCode)
	}
	n.stop(refused(fmt.Errorf("%w: %w", ErrDataDir, err),
		"check the disk of %s, then start the server again with the same command line", n.config.DataDir))
}

// failStopCode is the exit status after a disk failure (EX_SOFTWARE in sysexits.h).
const failStopCode = 70

var exit = os.Exit

// awaitShutdown waits for the shutdown to begin, and then closes everything.
func (n *Node) awaitShutdown() {
	<-n.ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := context.Cause(n.ctx)
	if errors.Is(err, errClosed) {
		err = nil
	}
	n.err = errors.Join(err, n.closeComponents(ctx))
	close(n.done)
}

// closeTimeout bounds how long a shutdown waits for work in flight.
const closeTimeout = 15 * time.Second

// closeComponents closes the components in dependency order: API calls, background reads, Raft,
// connections, and finally the disk. It also cleans up after a failed Open.
func (n *Node) closeComponents(ctx context.Context) error {
	var errs []error
	n.api.Stop()
	n.servers.drain(ctx)
	if n.port != nil {
		n.readIndex.Close()
	}
	if g := n.group(); g != nil {
		errs = append(errs, g.Close(ctx))
	}
	n.servers.close()
	if n.port != nil {
		n.peers.Close()
		errs = append(errs, n.port.Close())
	}
	n.tasks.Wait()
	n.memberLog.flush()
	n.mu.Lock()
	stores := n.mu.stores // openGroup may have opened them during the shutdown
	n.mu.Unlock()
	if stores != nil {
		errs = append(errs, stores.Close())
	}
	if n.dir != nil {
		errs = append(errs, n.dir.Close())
	}
	return errors.Join(errs...)
}

var errClosed = errors.New("closed")

// Close shuts the server down gracefully and waits for it. A leader first transfers leadership, for
// which ctx sets a deadline. Calls in flight get time to finish, and all durable state is on disk
// when Close returns.
//
// Close returns the same error as [Node.Wait]. It may be called more than once, and after the
// server has stopped by itself.
func (n *Node) Close(ctx context.Context) error {
	n.closeOnce.Do(func() {
		n.transferLeadership(ctx)
		n.cancel(errClosed)
	})
	<-n.done
	return n.err
}

// transferLeadership hands leadership to another server, so that clients need not wait for an
// election timeout.
func (n *Node) transferLeadership(ctx context.Context) {
	if n.IsLeader() {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		_, _ = n.membership.TransferBeforeStop(ctx, n.group())
	}
}

// Done returns a channel that is closed when the server has stopped.
func (n *Node) Done() <-chan struct{} { return n.done }

// Wait blocks until the server has stopped. It returns:
//   - nil after [Node.Close].
//   - [ErrReopen] if the caller should open the server again.
//   - a [*RefusedError] if the server cannot continue.
func (n *Node) Wait() error {
	<-n.done
	return n.err
}
