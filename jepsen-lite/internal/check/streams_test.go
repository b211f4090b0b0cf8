package check

import (
	"testing"

	"github.com/berth/berth/jepsen-lite/internal/history"
)

func TestStreams(t *testing.T) {
	reply := func(identity string, epoch uint64, sent int64) history.Event {
		return history.Event{Reply: &history.Reply{Identity: identity, Transport: "grpc", Member: "m1", Epoch: epoch, Sent: sent}}
	}
	hold := func(epoch uint64, from int64) history.Event {
		return history.Event{Hold: &history.Hold{Identity: "chat/1", Member: "m2", Epoch: epoch, From: from, To: 50}}
	}
	// The other event is recorded at 50. Epoch 7 of chat/1 replies to a message sent at sent.
	for _, tt := range []struct {
		name  string
		other history.Event
		sent  int64
		want  Valid
	}{
		{"delayed reply", hold(8, 20), 19, True},
		{"sent after the successor's hold began", hold(8, 20), 21, False},
		{"sent while the successor's reply was in flight", reply("chat/1", 8, 20), 49, True},
		{"sent after the successor replied", reply("chat/1", 8, 20), 51, False},
		{"only a predecessor", hold(6, 20), 51, Unknown},
		{"another identity", reply("chat/2", 8, 20), 51, Unknown},
	} {
		s := &small{}
		s.add(50, tt.other)
		s.add(60, reply("chat/1", 7, tt.sent))
		if got := s.result(t, "streams", Options{}); got.Valid != tt.want {
			t.Errorf("%s: got %s, want %s: %s", tt.name, got.Valid, tt.want, got.Why)
		}
	}
}
