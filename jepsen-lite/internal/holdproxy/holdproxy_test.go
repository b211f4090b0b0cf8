package holdproxy

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func anySender(string) bool { return true }

// holdSecond sends two statements of a key through a proxy, and returns when the second is held.
func holdSecond(t *testing.T) (client, server net.Conn, trap *Trap) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	var d Database
	trap, _ = d.Watch("key", "value").Trap(anySender, 0, Position{Named: 2})
	client = must(net.Dial("tcp", must(d.Listen(t.Context(), "app", listener.Addr().String()))))
	server = must(listener.Accept())
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	_ = server.SetDeadline(time.Now().Add(proctest.Timeout))
	for _, text := range []string{"get key", "get other"} {
		must(io.WriteString(client, text))
		wantRead(t, server, text)
	}
	must(io.WriteString(client, "set value"))
	proctest.Await(t, "the statement is not held", trap.Caught)
	return client, server, trap
}

func wantRead(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); string(got) != want {
		t.Fatalf("read %q, %v; want %q", got, err, want)
	}
}

func TestTrap_DeliversInOrderAfterTheSenderHasLeft(t *testing.T) {
	client, server, trap := holdSecond(t)
	must(io.WriteString(client, "; commit"))
	_ = client.Close()
	proctest.Await(t, "the sender has not left", trap.SenderLeft)
	trap.Release()
	wantRead(t, server, "set value; commit")
	if trap.Answered() {
		t.Error("Answered = true before the response")
	}
	must(io.WriteString(server, "ok"))
	proctest.Await(t, "the response is not noticed", trap.Answered)
}

func TestTrap_Discard(t *testing.T) {
	_, server, trap := holdSecond(t)
	trap.Discard()
	trap.Release()
	if got, err := io.ReadAll(server); len(got) > 0 || err != nil {
		t.Errorf("the database read %q, %v; want only the end of the connection", got, err)
	}
}

func TestTrap_MuteLosesOnlyTheResponse(t *testing.T) {
	client, server, trap := holdSecond(t)
	trap.Mute()
	trap.Release()
	wantRead(t, server, "set value")
	must(io.WriteString(server, "ok"))
	proctest.Await(t, "the response is not noticed", trap.Answered)
	trap.Disconnect()
	if got, _ := io.ReadAll(client); len(got) > 0 {
		t.Errorf("the sender read %q, want only the end of the connection", got)
	}
}

func TestTrap_HoldResponsesDelaysOnlyTheResponse(t *testing.T) {
	client, server, trap := holdSecond(t)
	release := trap.HoldResponses()
	trap.Release()
	wantRead(t, server, "set value")
	must(io.WriteString(server, "ok"))
	proctest.Await(t, "the response is not noticed", trap.Answered)
	_ = client.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if n, _ := client.Read(make([]byte, 2)); n > 0 {
		t.Errorf("the sender read %d bytes, want none before the release", n)
	}
	release()
	_ = client.SetReadDeadline(time.Now().Add(proctest.Timeout))
	wantRead(t, client, "ok")
}
