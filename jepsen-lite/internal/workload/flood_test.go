package workload

import (
	"errors"
	"strings"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
)

// checkError fails the test unless err contains want, or is nil if want is empty.
func checkError(t *testing.T, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestStability_Compare(t *testing.T) {
	m1, m2 := &apiv1.Member{Name: "m1", Incarnation: 1}, &apiv1.Member{Name: "m2", Incarnation: 2}
	rejoined := &apiv1.Member{Name: "m2", Incarnation: 3}
	before := stability{"s1", 2, []*apiv1.Member{m1, m2}}
	for name, tt := range map[string]struct {
		after stability
		want  string
	}{
		"unchanged":  {stability{"s1", 2, []*apiv1.Member{m2, m1}}, ""},
		"new leader": {stability{"s2", 3, before.members}, "the leader changed"},
		"re-elected": {stability{"s1", 3, before.members}, "the leader changed"},
		"expired":    {stability{"s1", 2, []*apiv1.Member{m2}}, "m1 lost its lease"},
		"rejoined":   {stability{"s1", 2, []*apiv1.Member{m1, rejoined}}, "m2 lost its lease"},
	} {
		t.Run(name, func(t *testing.T) { checkError(t, before.compare(tt.after), tt.want) })
	}
}

func TestFlood_CheckCounts(t *testing.T) {
	for name, tt := range map[string]struct {
		outcomes []error
		want     string
	}{
		"placed and shed": {[]error{nil, lookupclient.ErrOverloaded}, ""},
		"nothing shed":    {[]error{nil, errors.New("timeout")}, "no placement was shed"},
		"nothing placed":  {[]error{lookupclient.ErrOverloaded}, "no placement succeeded"},
	} {
		t.Run(name, func(t *testing.T) {
			var f Flood
			for _, err := range tt.outcomes {
				f.count(1, err)
			}
			checkError(t, f.checkCounts(), tt.want)
		})
	}
}
