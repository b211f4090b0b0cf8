//go:build linux

package database

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/peertls"
	"github.com/berth/berth/lookupclient/service/servicetest"
	"github.com/berth/berth/placement"
)

// This file has the rows of TestJobs for messages.

func send(to *noteKey, lines ...string) noteChange {
	return func(_ *note, key *jobKey) (err error) {
		for _, line := range lines {
			err = errors.Join(err, key.Send(to.id, "add", line))
		}
		return err
	}
}

func testMessages(t *testing.T, k *noteKey) {
	receiver := k.newKey(t)
	receiver.onMessage(func(key *jobKey, m lookupclient.Message[string]) error { return key.Send(m.From, "add", "re: "+m.Args) })
	k.change(send(receiver, awkward, "2"))
	k.change(send(receiver, "3"))
	k.await("the replies", func() bool { return len(k.stored().Value.Lines) >= 3 })
	k.settle("re: "+awkward, "re: 2", "re: 3")
	receiver.settle(awkward, "2", "3")
}

func testLostAcks(t *testing.T, k *noteKey) {
	for _, fault := range []writeFault{rejectWrite, loseWrite, loseResponse} {
		sender, receiver := k.newKey(t), k.newKey(t)
		receiver.onNextWrite(fault)
		receiver.onMessage(func(*jobKey, lookupclient.Message[string]) error {
			if receiver.writes.Load() == 1 { // the second attempt, whose ack the sender then fails to store
				sender.onNextWrite(loseWrite)
			}
			return nil
		})
		sender.change(send(receiver, "1", "2"))
		sender.settle()
		sender.await("the end of its entries", func() bool { return sender.column() == "" })
		receiver.want(0, "1", "2")
		if got := receiver.column(); !strings.HasPrefix(got, `j{"jobs":[],"receipts":[],"floor":`) {
			t.Errorf("got the row %q, want no receipts", got)
		}
	}
}

// A frozen earlier owner delivers its copy of a message. The receiver is deleted and moves in between.
func testLateCopy(t *testing.T, k *noteKey) {
	courier := k.newCourier()
	message := jobrow.Entry{Token: "1-abcdefghijklmnop", Name: "add", Args: []byte(`"x"`), To: k.id.String(), Stamp: 100}
	deliver := func(isForget bool, want jobrow.Ack) {
		t.Helper()
		d := jobrow.Delivery{From: "note/frozen", To: message.To, IsForget: isForget, Messages: []jobrow.Entry{message}}
		got, err := courier.Deliver(t.Context(), d)
		if want.Commit = got.Commit; got != want || err != nil {
			t.Fatalf("got %+v, %v; want %+v", got, err, want)
		}
	}
	deliver(false, jobrow.Ack{Applied: 1})
	k.want(0, "x")
	for _, isForgotten := range []bool{false, true} {
		want := jobrow.Ack{Applied: 1}
		if isForgotten {
			deliver(true, want)
			want = jobrow.Ack{Floor: message.Stamp}
		}
		k.do(removals["State.Delete"])
		k.do(removals["Key.Delete"])
		k.stop()
		deliver(false, want)
		k.want(0)
	}
}

func testFailingReceiver(t *testing.T, k *noteKey) {
	for text, fail := range map[string]func(key *jobKey) error{
		"refused":      func(*jobKey) error { return errors.New("refused") },
		"panic: crash": func(*jobKey) error { panic("crash") },
	} {
		sender, receiver := k.newKey(t), k.newKey(t)
		receiver.onMessage(func(key *jobKey, m lookupclient.Message[string]) error {
			if m.Args != "2" {
				return nil
			}
			return errors.Join(key.Schedule("work", jobOptions{At: inAnHour()}), fail(key))
		})
		sender.change(send(receiver, "1", "2", "3"))
		sender.awaitError(text)
		sender.want(2)
		receiver.want(0, "1")

		receiver.receive.Store(nil)
		sender.settle()
		receiver.want(0, "1", "2", "3")
	}
}

func testDeletedSender(t *testing.T, k *noteKey) {
	receiver := k.newKey(t)
	receiver.onNextWrite(rejectWrite)
	k.change(func(n *note, key *jobKey) error {
		defer key.Delete()
		return send(receiver, "farewell")(n, key)
	})
	k.do(removals["State.Delete"])
	k.settle()
	receiver.want(0, "farewell")
}

// The only process stops, so the receiver gets no owner.
func testStopWithoutReceiver(t *testing.T, k *noteKey) {
	receiver := k.newKey(t)
	k.onWork(func(context.Context, *noteJob) (noteChange, error) {
		time.Sleep(time.Second)
		return send(receiver, "kept"), nil
	})
	k.change(schedule(jobOptions{}))
	began := time.Now()
	k.process.Stop()
	if took := time.Since(began); took > 4*time.Second {
		t.Errorf("the stop took %v", took)
	}
	k.start(k.withJobs())
	k.settle()
	receiver.want(0, "kept")
}

func testClientsCannotSend(t *testing.T, k *noteKey) {
	r := k.withJobs()
	r.service.Handler = func(*http.ServeMux) http.Handler { return http.HandlerFunc(rejectEveryone) }
	p := k.start(r)
	for _, url := range []string{p.URL, "http://" + r.service.PeerListen} {
		wantNoDelivery(t, p.Client, url, k.id)
	}
	k.want(0)
}

// wantNoDelivery sends a delivery without a member's secret.
func wantNoDelivery(t *testing.T, client *http.Client, url string, to placement.Identity) {
	t.Helper()
	const body = `{"messages":[{"t":"1-abcdefghijklmnop","name":"add","args":"forged","stamp":1}]}`
	req, err := http.NewRequest("BERTH-MESSAGE", fmt.Sprintf("%s/berth/message?from=note/a&to=%v", url, to), strings.NewReader(body))
	check(t, err)
	req.Header.Set("Berth-Secret", "a guess")
	resp, err := client.Do(req)
	check(t, err)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusNotFound {
		t.Errorf("%s: got status %d, want 404", url, resp.StatusCode)
	}
}

// TestJobs_Certificates runs services without PeerListen, whose middleware rejects every request.
func TestJobs_Certificates(t *testing.T) {
	n := newNotary(t, subject{name: "Open", driver: "pgx"})
	ca, _, err := mtls.OpenAuthority(t.TempDir())
	check(t, err)
	start := func(name, kind string, allowed ...string) (*release, *servicetest.Process) {
		files, err := ca.IssueProfile(name, time.Hour, mtls.Profile{Role: role.Member, Kinds: allowed})
		check(t, err)
		r := n.withJobs()
		r.service.Trust, err = peertls.Open(peertls.Config{TLS: files})
		check(t, err)
		r.service.Host(kind, r.notes.Kind(lookupclient.Kind{}))
		r.service.Handler = func(*http.ServeMux) http.Handler { return http.HandlerFunc(rejectEveryone) }
		return r, servicetest.Start(t, n.cluster, name, r.service)
	}
	receiver := n.newKey(t)
	r, p := start("receiver", "note", "note")
	wantNoDelivery(t, &http.Client{Transport: r.service.Trust.Transport()}, p.URL, receiver.id)

	for kind, allowed := range map[string][]string{"both": {"both", "note"}, "own": {"own"}, "other": {"note"}} {
		r, _ := start(kind, kind, allowed...)
		id := placement.Identity{Kind: kind, Key: "sender"}
		_, _, err := n.cluster.Client().Place(t.Context(), id)
		check(t, err)
		check(t, r.service.Router().Member.Do(t.Context(), id, 0, func(ctx context.Context, a *lookupclient.Activation) error {
			_, err := r.notes.Change(ctx, a, send(receiver, kind))
			return err
		}))
		receiver.await("the delivery from "+kind, func() bool {
			for item, err := range n.lister.List(t.Context(), kind) {
				check(t, err)
				return strings.Contains(item.Jobs[0].Error, "status 403")
			}
			return true
		})
	}
	receiver.want(0, "both")
}

func rejectEveryone(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }
