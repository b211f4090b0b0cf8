package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/workload"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Identities returns some of the identities that clients are using.
func (k *cluster) Identities() []string { return k.identities() }

// operator is the client name under which the history and the block list record blocks.
const operator = "operator"

// Block adds a member or an identity to the block list, or removes it, through any available
// server. Blocking an identity makes its owner stop it, so the history records a removal with an
// unknown outcome.
func (k *cluster) Block(ctx context.Context, name string, on bool) error {
	client := fmt.Sprintf("%s-%d", operator, k.rec.Now())
	if on && strings.Contains(name, "/") {
		op := k.rec.Invoke(history.Call{Client: client + "-removes", F: history.Remove, Identity: name})
		defer k.rec.Unknown(history.Answer{Op: op, Message: "the identity is blocked"})
	}
	return k.operate(ctx, fmt.Sprintf("set the block on %s to %t", name, on), func(ctx context.Context, c *lookupclient.Client) error {
		return workload.Block(ctx, k.rec, client, c.Conn(), name, on)
	})
}

// Drain starts or stops draining a member, through any available server. It skips a member that has
// left or is blocked.
func (k *cluster) Drain(ctx context.Context, name string, on bool) error {
	return k.operate(ctx, fmt.Sprintf("set draining of %s to %t", name, on), func(ctx context.Context, c *lookupclient.Client) error {
		return workload.Drain(ctx, c.Conn(), name, on)
	})
}

// Cordon cordons or uncordons a member, through any available server. It skips a member that has
// left.
func (k *cluster) Cordon(ctx context.Context, name string, on bool) error {
	return k.operate(ctx, fmt.Sprintf("set the cordon of %s to %t", name, on), func(ctx context.Context, c *lookupclient.Client) error {
		return workload.Cordon(ctx, c.Conn(), name, on)
	})
}

// setOnDemandKind makes placements of onDemandKind settle as soon as they are placed.
func (k *cluster) setOnDemandKind(ctx context.Context) error {
	return k.operate(ctx, "set kind "+onDemandKind+" to settle on place", func(ctx context.Context, c *lookupclient.Client) error {
		_, err := apiv1.NewKindsClient(c.Conn()).SetKind(ctx, &apiv1.SetKindRequest{Name: onDemandKind, Settle: "on-place"})
		return err
	})
}

// operate calls do with each server in turn until a call succeeds. what describes the operation in
// the error if none succeeds in time.
func (k *cluster) operate(ctx context.Context, what string, do func(context.Context, *lookupclient.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, healTimeout)
	defer cancel()
	last := errors.New("no server was called")
	done := k.await(ctx, func() bool {
		for _, s := range k.currentServers() {
			c, err := k.client(s)
			if err != nil {
				last = err
				continue
			}
			callCtx, stop := context.WithTimeout(ctx, operateTimeout)
			err = do(callCtx, c)
			stop()
			if last = errors.Join(err, c.Close()); last == nil {
				return true
			}
		}
		return false
	})
	if !done {
		return fmt.Errorf("%s: no success within %v: %w", what, healTimeout, last)
	}
	return nil
}
