package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/sqlstate"
	"github.com/berth/berth/placement"
)

// jsonStore keeps what JSON keeps, and counts its writes.
type jsonStore[T any] struct{ writes int }

func (*jsonStore[T]) ID() string                  { return "" }
func (*jsonStore[T]) Check(context.Context) error { return nil }

func (*jsonStore[T]) Claim(context.Context, placement.Identity, placement.Epoch) (zero T, _ error) {
	return zero, nil
}

func (s *jsonStore[T]) Write(_ context.Context, _ placement.Identity, _ placement.Epoch, v T) (T, error) {
	s.writes++
	stored, _, err := s.Preview(v)
	return stored, err
}

func (*jsonStore[T]) Preview(v T) (stored T, size int, err error) {
	text, err := json.Marshal(v)
	if err == nil {
		err = json.Unmarshal(text, &stored)
	}
	return stored, len(text), err
}

type coupon struct {
	Paid     int
	redeemed bool
	cached   int `json:"-"`
}

func pay(c *coupon) error    { c.Paid++; return nil }
func redeem(c *coupon) error { c.Paid += 10; c.redeemed = true; return nil }

func TestState_DroppedFieldFailsTheUpdate(t *testing.T) {
	store := &jsonStore[coupon]{}
	// A Prepare that fills another field does not excuse the loss.
	s := &lookupclient.State[coupon]{Store: store, Prepare: func(_ placement.Identity, c *coupon) { c.cached = c.Paid }}
	update := func(ctx context.Context, a *lookupclient.Activation) error {
		_, err := s.Update(ctx, a, redeem)
		return err
	}
	set := func(ctx context.Context, a *lookupclient.Activation) error {
		return s.Set(ctx, a, coupon{Paid: 10, redeemed: true})
	}
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		var last coupon
		errs := h.queueUp(update, set, batching(s, pay, &last), batching(s, redeem, new(coupon)), batching(s, pay, &last))
		for _, i := range []int{0, 1, 3} {
			isRejected := errors.Is(errs[i], sqlstate.ErrValue) && errors.Is(errs[i], lookupclient.ErrNotWritten)
			if !isRejected || !strings.Contains(errs[i].Error(), "field redeemed") {
				t.Errorf("request %d: got %v, want ErrValue and ErrNotWritten with the field's name", i, errs[i])
			}
		}
		if err := errors.Join(errs[2], errs[4]); err != nil || last.Paid != 2 || store.writes != 1 {
			t.Errorf("the other changes: got %+v and %v after %d writes, want both in one write", last, err, store.writes)
		}
	})
}

func TestState_DeclaredCache(t *testing.T) {
	for name, tt := range map[string]struct {
		state  lookupclient.State[coupon]
		change func(*coupon) error
	}{
		"tag":         {change: func(c *coupon) error { c.cached++; return nil }},
		"KeepWritten": {state: lookupclient.State[coupon]{KeepWritten: true}, change: redeem},
		"Prepare": {
			state:  lookupclient.State[coupon]{Prepare: func(_ placement.Identity, c *coupon) { c.redeemed = c.Paid > 0 }},
			change: redeem,
		},
	} {
		s := &tt.state
		s.Store = &jsonStore[coupon]{}
		log := hostLogged(t, s.Kind(lookupclient.Kind{}), func(h *cartHost) {
			change := batching(s, tt.change, new(coupon))
			if err := errors.Join(h.queueUp(change, change)...); err != nil {
				h.t.Errorf("%s: %v", name, err)
			}
		})
		if strings.Contains(log, "has dropped data") {
			t.Errorf("%s: got the log %q, want no warning", name, log)
		}
	}
}

// basket builds its cache when it is decoded.
type basket struct {
	Prices []int
	total  int
}

func (b *basket) UnmarshalJSON(text []byte) error {
	type plain basket
	err := json.Unmarshal(text, (*plain)(b))
	for _, price := range b.Prices {
		b.total += price
	}
	return err
}

func TestState_CacheOfUnmarshalJSON(t *testing.T) {
	s := &lookupclient.State[basket]{Store: &jsonStore[basket]{}}
	add := batching(s, func(b *basket) error { b.Prices = append(b.Prices, 3); b.total += 3; return nil }, new(basket))
	// The outdated total becomes zero, which is no loss.
	empty := batching(s, func(b *basket) error { b.Prices = nil; return nil }, new(basket))
	hostCarts(t, s.Kind(lookupclient.Kind{}), func(t *testing.T, h *cartHost) {
		for _, handlers := range [][]turnHandler{{add, empty}, {add}, {empty}} {
			if err := errors.Join(h.queueUp(handlers...)...); err != nil {
				t.Error(err)
			}
		}
	})
}
