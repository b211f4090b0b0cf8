package streams

import (
	"net"
	"testing"
)

func TestRoundTrip_IsKnownAfterConnecting(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := roundTripOf(conn.(*net.TCPConn)); got <= 0 {
		t.Errorf("got the round trip %v, want a positive one", got)
	}
}
