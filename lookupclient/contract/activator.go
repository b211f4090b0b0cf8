package contract

import (
	"context"
	"errors"
	"fmt"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// Activator implements [placement.Activator] with a berth cluster and the members that have joined
// it.
type Activator struct{ client *lookupclient.Client }

var _ placement.Activator = Activator{}

// NewActivator returns an Activator that uses client. The caller remains responsible for closing
// the client.
func NewActivator(client *lookupclient.Client) Activator { return Activator{client} }

// Ensure implements [placement.Activator]. It can also return the errors of
// [lookupclient.Client.Place].
func (a Activator) Ensure(ctx context.Context, id placement.Identity) (placement.Activated, error) {
	if err := checkCall(ctx, id); err != nil {
		return placement.Activated{}, err
	}
	p, _, err := a.client.Place(ctx, id)
	for errors.Is(err, lookupclient.ErrFenced) && ctx.Err() == nil { // the placement ended before Place returned
		p, _, err = a.client.Place(ctx, id)
	}
	if errors.Is(err, lookupclient.ErrNoMember) {
		return placement.Activated{}, fmt.Errorf("%w: %w", placement.ErrNoHost, err)
	}
	if err != nil {
		return placement.Activated{}, wrapError(ctx, "ensure", err)
	}
	return placement.Activated{Identity: id, Member: p.Member, Address: p.Address, Epoch: p.Epoch}, nil
}

// End implements [placement.Activator]. If ctx is done first, the removal continues in the cluster.
// It can also return the errors of [lookupclient.Client.Remove].
func (a Activator) End(ctx context.Context, x placement.Activated) error {
	if err := checkCall(ctx, x.Identity); err != nil {
		return err
	}
	if x.Epoch == 0 {
		return nil // epoch zero would match any placement
	}
	err := a.client.Remove(ctx, x.Identity, x.Epoch, nil)
	if err == nil || errors.Is(err, lookupclient.ErrNotPlaced) || errors.Is(err, lookupclient.ErrFenced) {
		return nil
	}
	return wrapError(ctx, "end", err)
}

// checkCall returns an error if id is invalid or ctx is done.
func checkCall(ctx context.Context, id placement.Identity) error {
	if err := id.Validate(); err != nil {
		return err
	}
	return context.Cause(ctx)
}

// wrapError adds the operation to err and, if ctx is done, the context's cause.
func wrapError(ctx context.Context, op string, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%s: %w: %w", op, cause, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}
