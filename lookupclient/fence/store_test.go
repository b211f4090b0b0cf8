package fence_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/berth/berth/lookupclient/fence"
)

// A new owner claims the cart as it loads it, so the previous owner's late write is rejected
// instead of being acknowledged and then overwritten.
func ExampleStore_Claim() {
	carts := fence.NewStore[string](1000)
	fmt.Println(carts.Write("cart/42", 7, "apples"))
	fmt.Println(carts.Claim("cart/42", 8))
	fmt.Println(carts.Write("cart/42", 7, "apples, pears"))
	// Output:
	// <nil>
	// apples <nil>
	// "cart/42": token 7 is stale: the newest token is 8
}

func TestStore_Errors(t *testing.T) {
	s := fence.NewStore[error](1) // an interface type, whose nil value must survive
	if err := s.Write("a", 5, nil); err != nil {
		t.Fatal(err)
	}
	if v, err := s.Claim("a", 5); v != nil || err != nil {
		t.Errorf("claim: %v, %v; want nil, nil", v, err)
	}
	var stale *fence.StaleError
	if _, err := s.Claim("a", 4); !errors.As(err, &stale) {
		t.Errorf("stale claim: %v, want a StaleError", err)
	}
	if _, err := s.Claim("a", 0); !errors.Is(err, fence.ErrNoToken) {
		t.Errorf("no token: %v, want ErrNoToken", err)
	}
	if _, err := s.Claim("b", 5); !errors.Is(err, fence.ErrFull) {
		t.Errorf("second resource: %v, want ErrFull", err)
	}
}

// Clients differ in the types of their replies.
func TestClaimRedis_Replies(t *testing.T) {
	for _, tt := range []struct {
		reply        any
		value        string
		found, fails bool
	}{
		{reply: []any{}},
		{reply: []any{"a"}, value: "a", found: true},
		{reply: []any{[]byte("a")}, value: "a", found: true},
		{reply: []any{1}, fails: true},
		{reply: "OK", fails: true},
		{reply: nil, fails: true},
	} {
		eval := func(context.Context, string, []string, ...any) (any, error) { return tt.reply, nil }
		value, found, err := fence.ClaimRedis(t.Context(), eval, "fence", 1, "body")
		if value != tt.value || found != tt.found || (err != nil) != tt.fails {
			t.Errorf("%#v: %q, %t, %v; want %q, %t, error: %t", tt.reply, value, found, err, tt.value, tt.found, tt.fails)
		}
	}
	if err := fence.WriteRedis(t.Context(), nil, "cart", 1, "cart", "9"); !errors.Is(err, fence.ErrSameKey) {
		t.Errorf("same key: %v, want ErrSameKey", err)
	}
}
