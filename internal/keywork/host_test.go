package keywork

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

func untilDone(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestHost_LabelsFitTheLimit(t *testing.T) {
	for room, wantAdded := range []string{"", "berth.post", "berth.post berth.table.chat"} {
		config := withTable("a")
		config.Post, config.Labels = NewPost(nil, nil), map[string]string{}
		for i := range placement.MemberLabelsMax - room {
			config.Labels[fmt.Sprint("label", i)] = "x"
		}
		labels := NewHost(nil, config).Labels()
		added := slices.DeleteFunc(slices.Sorted(maps.Keys(labels)), func(name string) bool { return config.Labels[name] != "" })
		want(t, "the added labels", strings.Join(added, " "), wantAdded)
	}
}

func TestHost_MessageWaitsIfMemberCannotSend(t *testing.T) {
	full := map[string]string{}
	for i := range placement.MemberLabelsMax {
		full[fmt.Sprint("label", i)] = "x"
	}
	for reason, config := range map[error]Config{
		errOutage:        {ErrNoPost: errOutage},
		errNoRoomForPost: {Post: NewPost(nil, nil), Labels: full},
	} {
		runHostLab(t, config, func(l *hostLab) {
			l.passCheck()
			l.store(jobrow.Entry{Name: "add", To: "wallet/1"})
			want(l, "warnings with the reason", l.logged(reason.Error()), 1)
			l.wantEvents("") // a delivery is no use of its sender
		})
	}
}

func TestQueue_RunsNothingBeforeTablesHavePassed(t *testing.T) {
	for otherTable, events := range map[string]string{"a": "use, run, end use", "b": ""} {
		runHostLab(t, withTable("a"), func(l *hostLab) {
			l.members = []*apiv1.Member{member("old", 1, otherTable)}
			l.store(jobrow.Entry{Name: "work"})
			time.Sleep(time.Minute)
			l.wantEvents("")
			_ = l.host.CheckTables(l.Context()) // the events show its result
			time.Sleep(time.Minute)
			l.wantEvents(events)
		})
	}
}

func TestQueue_StopWaitsForJobUntilEndDrain(t *testing.T) {
	runHostLab(t, Config{}, func(l *hostLab) {
		l.passCheck()
		l.run = untilDone
		l.store(jobrow.Entry{Name: "work"})
		l.wantEvents("use, run")
		want(l, "the member's drain is over", isClosed(l.host.Drain()), false)
		want(l, "the key may stop", isClosed(l.drain()), false)
		l.host.EndDrain()
		want(l, "the key may stop after EndDrain", isClosed(l.drain()), true)
	})
}

func TestQueue_EndsWithItsKey(t *testing.T) {
	runHostLab(t, Config{}, func(l *hostLab) {
		l.store(jobrow.Entry{Name: "work", At: time.Now().Add(time.Hour).UnixMilli()})
		want(l, "names with entries", len(l.host.Backlogs()), 1)
		l.stop()
		synctest.Wait()
		want(l, "names with entries after the stop", len(l.host.Backlogs()), 0)
	})
}

func TestHost_Receive(t *testing.T) {
	runHostLab(t, Config{}, func(l *hostLab) {
		d := jobrow.Delivery{From: "wallet/1"}
		_, err := l.host.Receive(l.Context(), l, nil, d)
		wantError(l.T, err, "kind chat has no messages")

		for _, l.ack = range []jobrow.Ack{{Applied: 1}, {Failure: "refused", IsHandlerError: true}, {Failure: "no name"}} {
			ack, _ := l.host.Receive(l.Context(), l, l, d)
			want(l, "the ack", ack, l.ack)
			l.wantEvents("use, begin delivery, receive, end delivery, end use")
		}
		want(l, "warnings", l.logged("cannot apply a message"), 1)
		want(l, "warnings of the missing name", l.logged(`from=wallet/1 error="no name"`), 1)
	})
}

func TestHost_ThrottlesWarningsForEachName(t *testing.T) {
	runHostLab(t, Config{}, func(l *hostLab) {
		fail := func(name string) { l.host.observe(Attempt{Identity: chat, Name: name, Err: errOutage}) }
		for _, name := range []string{"a", "a", "a", "b"} {
			fail(name)
		}
		want(l, "warnings for two names", l.logged("a job has failed"), 2)
		time.Sleep(warnInterval)
		fail("a")
		want(l, "warnings that count the repeats", l.logged("more=2"), 1)

		for i := range 2 * namesMax {
			fail(fmt.Sprint("generated", i))
		}
		want(l, "warnings for generated names", l.logged("job=generated"), namesMax-2+1)
	})
}

func TestServeCall_DropOnKeyThatStops(t *testing.T) {
	stopping := func(l *hostLab) func(context.Context) error {
		return func(ctx context.Context) error {
			l.stop()
			return untilDone(ctx)
		}
	}
	for name, test := range map[string]struct {
		prepare func(*hostLab)
		reason  apiv1.Reason
	}{
		"before the call":           {func(l *hostLab) { l.stop() }, apiv1.ReasonEpochMismatch},
		"during the load":           {func(l *hostLab) { l.load = stopping(l) }, apiv1.ReasonEpochMismatch},
		"during the write":          {func(l *hostLab) { l.amend = stopping(l) }, apiv1.ReasonOutcomeUnknown},
		"never, but the load hangs": {func(l *hostLab) { l.load = untilDone }, apiv1.ReasonMemberFailed},
	} {
		runHostLab(t, Config{}, func(l *hostLab) {
			l.passCheck()
			job := jobrow.Entry{Token: "1-a", Name: "work", At: time.Now().Add(time.Hour).UnixMilli()}
			l.host.OpenQueue(l, l).Report(jobrow.Report{Put: []jobrow.Entry{job}})
			test.prepare(l)
			drop := &apiv1.JobCall_Drop{Drop: &apiv1.DropJobRequest{Kind: chat.Kind, Key: chat.Key, Token: job.Token}}
			reply := l.host.ServeCall(l.Context(), &apiv1.JobCall{Epoch: 1, Timeout: durationpb.New(time.Minute), Request: drop})
			want(l, name, apiv1.Reason(reply.GetError().GetReason()), test.reason)
		})
	}
}

func TestServeCall_KindWithoutTable(t *testing.T) {
	runHostLab(t, withTable("a"), func(l *hostLab) {
		want(l, "kinds that take calls", len(l.host.CallKinds()), 0)
		list := &apiv1.JobCall_List{List: &apiv1.ListJobsRequest{Kind: chat.Kind}}
		reply := l.host.ServeCall(l.Context(), &apiv1.JobCall{Timeout: durationpb.New(time.Minute), Request: list})
		want(l, "the reason", apiv1.Reason(reply.GetError().GetReason()), apiv1.ReasonUnsupportedVersion)
	})
}
