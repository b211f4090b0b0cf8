package main

import (
	"context"
	"time"

	"github.com/berth/berth/lookupclient"
)

// cart is the stored state of one cart.
type cart struct {
	items   []string
	expires time.Time // zero if it never does
}

// save stores the items, restarts the cart's lifetime, and notifies its subscribers.
func (s *shop) save(ctx context.Context, a *lookupclient.Activation, items []string) error {
	_, err := s.carts.Update(ctx, a, func(c *cart) error {
		*c = cart{items: items}
		if s.lifetime == 0 || len(items) == 0 {
			return nil
		}
		c.expires = time.Now().Add(s.lifetime)
		return a.WakeBy(ctx, c.expires)
	})
	if err != nil {
		return err
	}
	a.Value.(*feed).notify()
	return nil
}

// expire is the alarm callback. It empties the cart, or returns when to call it again.
func (s *shop) expire(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
	c, err := s.carts.Get(a)
	if err != nil || c.expires.IsZero() || time.Now().Before(c.expires) {
		return c.expires, err
	}
	return time.Time{}, s.save(ctx, a, []string{})
}
