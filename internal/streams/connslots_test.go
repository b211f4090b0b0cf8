package streams

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlots_GrowWithTheRoundTrip(t *testing.T) {
	for roundTrip, want := range map[time.Duration]int{0: 1, 500 * time.Microsecond: 1, 20 * time.Millisecond: 20, time.Second: 32} {
		if got := slotsAt(roundTrip); got != want {
			t.Errorf("a round trip of %v: got %d slots, want %d", roundTrip, got, want)
		}
	}
}

func TestSlots_StreamTakesTheEmptiest(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		n.dialer.Slots = func(net.Conn) int { return 3 }
		var clients []*Stream
		for range 6 {
			client, _ := n.pair()
			clients = append(clients, client)
		}
		n.wantConnections(3)
		for i, client := range clients[:3] {
			if client.session != clients[i+3].session {
				t.Errorf("the streams %d and %d have different connections, want two streams on each", i, i+3)
			}
		}

		_ = clients[1].Close()
		if client, _ := n.pair(); client.session != clients[1].session {
			t.Error("a new stream is not on the connection that has the fewest")
		}
	})
}

func TestSlots_DialReplacesOnlyItsOwnConnection(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		const count = 2 * triesMax
		n.dialer.Slots = func(net.Conn) int { return count }
		for range count {
			n.pair()
		}
		n.serverFiles.Add(1) // the server refuses new streams on all of them
		n.pair()
		n.wantConnections(count + 1)
	})
}

func TestSlots_AreReleased(t *testing.T) {
	for name, use := range map[string]func(*network){
		"closed stream": func(n *network) {
			client, _ := n.pair()
			_, _ = client.Close(), client.Close()
		},
		"failed dial": func(n *network) {
			n.port.close()
			_, _ = n.dial()
		},
		"peer without streams": func(n *network) {
			n.protocol = ""
			_, _ = n.dial()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				use(n)
				synctest.Wait()
				if got := n.dialer.slots.streams; len(got) > 0 {
					t.Errorf("got the counts %v, want none", got)
				}
			})
		})
	}
}
