package wide

import (
	"context"
	"regexp"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// This file has a user's test with alarms in virtual time. The cost is that of its whole process, for
// each alarm.

// runAlarmTest runs the test, and exits. Its arguments are "fastforward" or "sleep", and the number of alarms.
// The test has its own process, because testing/synctest does not work in a benchmark.
func runAlarmTest(args []string) {
	test := func(t *testing.T) {
		alarms, err := strconv.Atoi(args[1])
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) { awaitAlarms(t, alarms, args[0] == "fastforward") })
	}
	testing.Main(regexp.MatchString, []testing.InternalTest{{Name: "Alarms", F: test}}, nil, nil)
}

// awaitAlarms lets a number of alarms pass: one a month with FastForward, or else one a second.
func awaitAlarms(t *testing.T, alarms int, usesFastForward bool) {
	cluster := lookuptest.Start(t, lookuptest.Config{Servers: 1})
	period, wait := time.Second, time.Sleep
	if usesFastForward {
		period, wait = 30*24*time.Hour, cluster.FastForward
	}

	var calls atomic.Int64
	var begin time.Time
	nextAlarm := func() time.Time { return begin.Add(time.Duration(calls.Load()+1) * period) }
	kind := lookupclient.Kind{Alarm: func(context.Context, *lookupclient.Activation) (time.Time, error) {
		calls.Add(1)
		return nextAlarm(), nil
	}}
	member := cluster.Join(lookupclient.MemberConfig{Name: "east", Kinds: map[string]lookupclient.Kind{"invoice": kind}})
	p, _, err := cluster.Client().Place(t.Context(), placement.Identity{Kind: "invoice", Key: "monthly"})
	if err != nil {
		t.Fatal(err)
	}
	begin = time.Now()
	setAlarm := func(ctx context.Context, a *lookupclient.Activation) error { return a.WakeBy(ctx, nextAlarm()) }
	if err := member.Do(t.Context(), p.Identity, p.Epoch, setAlarm); err != nil {
		t.Fatal(err)
	}

	wait(time.Duration(alarms)*period + period/2)
	if got := calls.Load(); got != int64(alarms) {
		t.Errorf("got %d alarms, want %d", got, alarms)
	}
}

func fastForwardRows(b *testing.B) (rows []row) {
	s := lazily(func() *site { return &site{Lab: proctest.New(b)} })
	for _, alarms := range []int{2, 12} {
		timeTest := func(method string) measurement {
			args := append(ownCommand(b, "alarms"), method, strconv.Itoa(alarms))
			return func() time.Duration {
				return s().timeOf(nil, alarms, func() { s().Must(succeed(s().Command("test", args...))) })
			}
		}
		rows = append(rows, row{
			feature: "FastForward", via: viaGo, input: countText(alarms, "monthly alarms"),
			cost: timeTest("fastforward"), floorName: "an alarm each second", floor: timeTest("sleep"),
		})
	}
	return rows
}
