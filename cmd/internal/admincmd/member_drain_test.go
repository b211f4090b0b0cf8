package admincmd

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

func TestChangeMembers(t *testing.T) {
	rejoined := &lookupclient.Error{Reason: apiv1.ReasonMemberExpired}
	denied := errors.New("denied")
	for _, c := range []struct {
		errs    []error // the result for each member
		want    string
		wantErr error
	}{
		{[]error{nil, nil, nil}, "012", nil},
		{[]error{nil, rejoined, nil}, "02", nil},
		{[]error{rejoined, rejoined}, "", rejoined},
		{[]error{nil, denied, nil}, "02", denied},
	} {
		synctest.Test(t, func(t *testing.T) {
			var targets []*apiv1.Member
			for i := range c.errs {
				targets = append(targets, &apiv1.Member{Name: fmt.Sprint(i), Incarnation: uint64(i)})
			}
			start := time.Now()
			state, err := changeMembers(t.Context(), time.Minute, targets, func(_ context.Context, m *apiv1.Member) (memberResponse, error) {
				time.Sleep(time.Second)
				return &apiv1.DrainMemberResponse{Member: m}, c.errs[m.Incarnation]
			})
			got := ""
			for _, m := range state.Members {
				got += m.Name
			}
			if took := time.Since(start); got != c.want || err != c.wantErr || took != time.Second {
				t.Errorf("%v: got %q, %v after %v, want %q, %v after the time of one call", c.errs, got, err, took, c.want, c.wantErr)
			}
		})
	}
}
