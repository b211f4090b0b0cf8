package reports

import (
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

func key(epoch int) Key {
	return Key{placement.Identity{Kind: "cart", Key: "1"}, placement.Epoch(epoch)}
}

// flush returns the messages that q sends at the time of one second.
func flush(q *Queue) (sent []*apiv1.FromMember) {
	q.Flush(func(m *apiv1.FromMember) { sent = append(sent, m) }, func() time.Duration { return time.Second })
	return sent
}

func TestQueue_IgnoresResponseToEarlierReport(t *testing.T) {
	for name, between := range map[string]func(*Queue){"replaced": func(*Queue) {}, "cleared": (*Queue).Clear} {
		var q Queue
		q.Add(key(1), Ready, "")
		ready := flush(&q)[0].GetConfirm().Held[0]
		between(&q)
		q.Add(key(1), Released, "")
		released := flush(&q)[0].GetReleased().Held[0]
		_, acknowledged := q.Acknowledge(ready)
		_, accepted := q.Accept(ready.Nonce)
		if acknowledged || accepted || !q.Ends(key(1)) {
			t.Errorf("%s: the response to the confirmation closed the release", name)
		}
		if kind, ok := q.Acknowledge(released); !ok || kind != Released || q.Len() != 0 {
			t.Errorf("%s: got kind %d, %t and %d open reports, want the release closed", name, kind, ok, q.Len())
		}
	}
}

func TestQueue_Window(t *testing.T) {
	var q Queue
	for i := range window + 2 {
		q.Add(key(i), Ready, "")
	}
	sent := append(flush(&q), flush(&q)...)
	if len(sent) != window/MessageMax {
		t.Fatalf("got %d messages, want %d", len(sent), window/MessageMax)
	}
	if got, ok := q.Accept(sent[0].GetConfirm().Held[7].Nonce); !ok || got != key(7) {
		t.Fatalf("Accept: got epoch %d, %t; want epoch 7", got.Epoch, ok)
	}
	if held := flush(&q)[0].GetConfirm().Held; len(held) != 1 || KeyOf(held[0]) != key(window) {
		t.Errorf("got %v after one response, want only the next report", held)
	}
}

func TestQueue_Resends(t *testing.T) {
	var q Queue
	q.Add(key(1), Ready, "")
	first := flush(&q)[0].GetConfirm()
	q.RequeueIfSentBy(time.Second - 1)
	if sent := flush(&q); len(sent) != 0 {
		t.Fatalf("got %v too early", sent)
	}
	q.RequeueIfSentBy(time.Second)
	if second := flush(&q)[0].GetConfirm(); !first.NoncesSuffice || second.NoncesSuffice {
		t.Errorf("got %v and %v, want only the repeat to request a full outcome", first, second)
	}
	if _, ok := q.Acknowledge(first.Held[0]); !ok {
		t.Error("a late response to the first attempt was ignored")
	}
}
