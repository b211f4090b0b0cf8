//go:build linux

package database

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/lookupclient/lookuptest"
	"github.com/berth/berth/placement"
)

// The cluster has no alarm for the rows, and the member that began their sweep has died. Each State has a wrapper.
func TestJobs_SweptAfterRestore(t *testing.T) {
	for _, settle := range []placement.SettleMode{placement.SettleOnConfirm, placement.SettleOnPlace} {
		t.Run(settle.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testSweptAfterRestore(t, settle) })
		})
	}
}

func testSweptAfterRestore(t *testing.T, settle placement.SettleMode) {
	const later = 70 // more than a page
	n := newNotary(t, subject{name: "Open", driver: "sqlite"})
	n.site.admin.SetMaxOpenConns(1)
	setSettleMode(t, n.cluster, settle)
	insert := func(identity, value string) {
		n.site.exec(t, fmt.Sprintf("INSERT INTO berth_state VALUES ('%s', 0, 0, '%s')", identity, value))
	}
	job := func(at time.Time) string {
		return fmt.Sprintf(`j{"jobs":[{"t":"1-abcdefghijklmnop","name":"work","at":%d,"args":"done"}],"receipts":[],"floor":0}`+"\n", at.UnixMilli())
	}
	at := time.Now().Add(2 * time.Minute)
	insert("berth-sweep-note", fmt.Sprintf(`{"cluster":%q,"sweeper":"1"}`, n.cluster.Client().Conn().Cluster()))
	insert("note/due", job(time.Now()))
	insert("note/deadline", fmt.Sprintf(`{"Deadline":%q}`, at.Format(time.RFC3339Nano)))
	insert("other/1", job(at))
	for i := range later {
		insert(fmt.Sprint("note/later-", i), job(at))
	}
	due := n.keyNamed("due")
	due.t = t
	due.onWork(func(ctx context.Context, _ *noteJob) (noteChange, error) {
		time.Sleep(20 * time.Second) // longer than a stop would wait
		return appendLine("done"), ctx.Err()
	})

	logs := make(logLines, 1000)
	start := func() {
		r := n.withJobs()
		r.service.Client.Logger = slog.New(slog.NewTextHandler(logs, nil))
		r.kind.Alarm = func(ctx context.Context, a *lookupclient.Activation) (time.Time, error) {
			v, err := r.notes.Get(a)
			if err != nil || v.Deadline.IsZero() || time.Now().Before(v.Deadline) {
				return v.Deadline, err
			}
			return time.Time{}, r.notes.Set(ctx, a, note{Lines: []string{"done"}})
		}
		n.start(r)
	}
	start()
	start()
	time.Sleep(30 * time.Second)
	due.wantRuns(1)
	due.want(0, "done")
	for _, key := range []string{"later-0", "deadline"} {
		if _, err := n.cluster.Client().Lookup(t.Context(), placement.Identity{Kind: "note", Key: key}); err == nil {
			t.Errorf("the sweep has left the key %s active", key)
		}
	}

	start()
	time.Sleep(time.Until(at) + 10*time.Second)
	n.site.wantRows(t, `SELECT count(*) FROM berth_state WHERE value = '{"Lines":["done"]}'`, fmt.Sprint(later+2))
	if got := logs.with("sweep"); len(got) != 1 || !strings.Contains(got[0], "sweeping the kind") {
		t.Errorf("got the lines %q, want one sweep", got)
	}
}

func setSettleMode(t *testing.T, cluster *lookuptest.Cluster, settle placement.SettleMode) {
	request := &apiv1.SetKindRequest{Name: "note", Settle: settle.String()}
	_, err := apiv1.NewKindsClient(cluster.Client().Conn()).SetKind(t.Context(), request)
	check(t, err)
}
