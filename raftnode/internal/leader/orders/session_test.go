package orders

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/placement"
)

func id(n int) placement.Identity { return placement.Identity{Kind: "file", Key: fmt.Sprint(n)} }

func TestSession_KeepsOrderSequence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSession(1)
		var want []Order
		for i := range 10 {
			want = append(want, Order{Identity: id(i), Epoch: 1})
		}
		go func() {
			time.Sleep(time.Second)
			for _, o := range want {
				s.Send(o)
			}
		}()
		begin := time.Now()
		var got []Order
		for len(got) < len(want) {
			list, err := s.Next(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, list...)
		}
		if !slices.Equal(got, want) || time.Since(begin) != time.Second {
			t.Errorf("got %v after %v, want %v after 1s", got, time.Since(begin), want)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Next without orders = %v, want DeadlineExceeded", err)
		}
	})
}

func TestSession_KeepsFirstError(t *testing.T) {
	s := NewSession(1)
	s.End(io.EOF)
	s.End(io.ErrClosedPipe)
	s.Send(make([]Order, QueueMax+1)...)
	if _, err := s.Next(t.Context()); !errors.Is(err, io.EOF) {
		t.Errorf("next: %v, want io.EOF", err)
	}
}

// A member that does not take its orders loses its session, so the leader's memory stays bounded.
func TestSession_EndsIfTooSlow(t *testing.T) {
	s := NewSession(1)
	s.Send(make([]Order, QueueMax)...)
	if list, err := s.Next(t.Context()); err != nil || len(list) != QueueMax {
		t.Fatalf("got %d orders, %v; want QueueMax", len(list), err)
	}
	s.Send(make([]Order, QueueMax)...)
	s.Send(Order{})
	if _, err := s.Next(t.Context()); !errors.Is(err, ErrTooSlow) {
		t.Errorf("next: %v, want ErrTooSlow", err)
	}
	s.Send(make([]Order, 5)...)
	if len(s.orders) != 0 {
		t.Errorf("an ended session retains %d orders, want 0", len(s.orders))
	}
}

// Droppable orders neither delay others nor end the session.
func TestSession_Droppable(t *testing.T) {
	s := NewSession(1)
	for range 2 * QueueMax {
		s.SendDroppable(Order{Action: Adopt})
	}
	s.Send(Order{Action: Stop})
	list, err := s.Next(t.Context())
	if err != nil || len(list) != 1+droppableBatch || list[0].Action != Stop {
		t.Fatalf("got %d orders, %v; want the stop and then %d others", len(list), err, droppableBatch)
	}
	if got, want := len(s.droppable), droppableMax-droppableBatch; got != want {
		t.Errorf("%d are still queued, want %d", got, want)
	}
}
