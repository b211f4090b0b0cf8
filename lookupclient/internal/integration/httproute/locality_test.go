package httproute_test

import (
	"fmt"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// The members' routers share one client, so only Router.Member tells them apart.
func TestHandler_PrefersItsMember(t *testing.T) {
	s := newService(t, lookupclient.Kind{}, echo)
	if _, err := apiv1.NewKindsClient(s.router.Client.Conn()).SetKind(t.Context(), &apiv1.SetKindRequest{Name: "cart", Strategy: "prefer-local"}); err != nil {
		t.Fatal(err)
	}
	for key := range 16 {
		resp := postTo(t, s.members[key%2].server, fmt.Sprint("/carts/", key), nil)
		if got, want := resp.header.Get("Member"), fmt.Sprint("m", key%2); got != want {
			t.Errorf("cart %d: got owner %q, want %s", key, got, want)
		}
	}
}
