package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/lookupclient"
)

func TestDrainByLabel_CountsOnlyHealthyMembers(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		_, stop := l.joinWithLabels("well", lookupclient.Kind{}, map[string]string{"zone": "a"})
		defer stop()
		_, stop = l.join("sick", lookupclient.Kind{Activate: func(context.Context, *lookupclient.Activation) error {
			return errors.New("no database")
		}})
		defer stop()
		for key := 0; !strings.Contains(l.expect("member list"+allServers, 0), "unhealthy for cart"); key++ {
			if key == 200 {
				l.t.Fatal("the member has not become unhealthy")
			}
			l.expect(fmt.Sprint("place cart/", key, allServers), 0)
			time.Sleep(100 * time.Millisecond)
		}
		l.expect("member drain --label zone=a"+allServers, cli.ExitOther, "no healthy member would be eligible for cart")
		l.expect("member cordon --label zone=a"+allServers, 0) // it stops no identity
		l.expect("member drain --label zone=a --force"+allServers, 0)
	})
}

func TestDrainByLabel_WarnsOfLiftedRate(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		_, stop := l.joinWithLabels("web-1", lookupclient.Kind{}, map[string]string{"zone": "a"})
		defer stop()
		const drain = "member drain --label zone=a --force -o json" + allServers
		l.expect(drain+" --rate 7", 0, `"drainRate": 7`)
		l.expect(drain, 0, "!drainRate", "!warning")
		l.expect(drain+" --rate 9", 0, `"drainRate": 9`)
		const forPeople = "member drain --label zone=a --force" + allServers
		l.expect(forPeople+" --rate 9", 0, "!warning")
		l.expect(forPeople, 0, "warning: web-1 now drains without a limit", "--rate 9")
		l.expect(forPeople, 0, "!warning")
	})
}

func TestLabel_Negation(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		_, stop := l.joinWithLabels("web-1", lookupclient.Kind{}, map[string]string{"zone": "b", "urgent!": "yes"})
		defer stop()
		for _, command := range []string{"member list", "member drain --force", "member undrain"} {
			l.expect(command+" --label zone!=a"+allServers, cli.ExitUsage, "does not support !=")
			l.expect(command+" --label urgent!=yes"+allServers, 0, "web-1")
		}
		l.expect("member list --label urgent!=no"+allServers, 0, "!web-1")
		l.expect("member list --label urgent!=yes --kind room"+allServers, 0, "!web-1")
		l.expect("member cordon --label zone!=a"+allServers, cli.ExitNotFound, "next: --label has no operators")
	})
}

func TestLabel_ExplainsOperators(t *testing.T) {
	withStatusLab(t, nil, func(l *statusLab) {
		_, stop := l.joinWithLabels("web-1", lookupclient.Kind{}, map[string]string{"zone": "a", "disks": "a,b"})
		defer stop()
		for _, selector := range []string{"zone==a", "zone=a,b"} {
			l.expect("member list --label "+selector+allServers, 0, "note: --label has no operators")
			l.expect("member list -o json --label "+selector+allServers, 0, "!note")
			l.expect("member drain --label "+selector+allServers, cli.ExitNotFound, "next: --label has no operators")
		}
		l.expect("member list --label zone=b"+allServers, 0, "!operators")
		l.expect("member list --label disks=a,b"+allServers, 0, "web-1", "!operators")
	})
}
