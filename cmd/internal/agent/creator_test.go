//go:build linux

package agent

import (
	"fmt"
	"maps"
	"net/http"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

func TestCreate_AnnouncesItsKinds(t *testing.T) {
	full := map[string]string{}
	for i := range placement.MemberLabelsMax {
		full[fmt.Sprint("label", i)] = "x"
	}
	for name, test := range map[string]struct{ labels, want map[string]string }{
		"no labels":    {nil, map[string]string{"berth.create.1": "doc"}},
		"other labels": {map[string]string{"zone": "a"}, map[string]string{"zone": "a", "berth.create.1": "doc"}},
		"no room":      {full, full},
	} {
		t.Run(name, func(t *testing.T) {
			runLab(t, func(l *lab) {
				a := l.newAgent("a1")
				a.config.Routes = []string{"doc=/docs/{key}", "room=/rooms/{key}"}
				a.config.Create = []string{"doc=POST /docs Id:{key}", "doc=POST /drafts Id:{key}"}
				a.config.Member.Labels = test.labels
				a.start()
				list, err := apiv1.NewMembersClient(l.cluster.NewClient("operator").Conn()).ListMembers(l.Context(), &apiv1.ListMembersRequest{})
				if err != nil {
					l.Fatal(err)
				}
				if got := list.Members[0].Labels; !maps.Equal(got, test.want) {
					l.Errorf("got the labels %v, want %v", got, test.want)
				}
			})
		})
	}
}

// While its service restarts, an agent has no member, so berth kind apply may reset the strategy.
func TestCreate_ChecksStrategyAfterRestart(t *testing.T) {
	runLab(t, func(l *lab) {
		a, created := l.newAgent("a1"), 0
		a.config.Create = []string{"doc=POST /docs Id:{key}"}
		a.serve = func(w http.ResponseWriter, _ *http.Request) {
			created++
			w.Header().Set("Id", fmt.Sprint(created))
		}
		a.start().want(200, "POST", "/docs")
		l.newAgent("a2").start()
		a.process.Load().crash()
		if _, err := l.cluster.NewClient("operator").SetKind(l.Context(), "doc", lookupclient.KindUpdate{Strategy: "rendezvous"}); err != nil {
			l.Fatal(err)
		}
		l.await("the restart", func() bool { return l.count("a1 exec") == 2 && a.isReady() })
		for range 20 {
			a.want(200, "POST", "/docs")
		}
	})
}
