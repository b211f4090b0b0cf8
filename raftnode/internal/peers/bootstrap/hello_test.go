package bootstrap

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/oklog/ulid/v2"

	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode/internal/port"
	"github.com/berth/berth/snapshot"
)

// A hello may name as many servers as the state can hold, and must still fit into a handshake.
func TestHello_FitsInHandshake(t *testing.T) {
	h := hello{Cluster: strings.Repeat("c", 32), Servers: map[string]string{}}
	for i := range snapshot.ServersMax {
		name := fmt.Sprintf("%0*d", placement.MemberIDBytesMax, i)
		h.Servers[name] = ulid.Make().String()
		h.Removed = append(h.Removed, name)
	}
	b, err := json.Marshal(h)
	if err != nil {
		t.Fatal(err)
	}
	if len(b)+4096 > port.GreetingBytesMax { // the rest of the handshake is small
		t.Errorf("the hello takes %d bytes, want 4096 less than the handshake's limit of %d", len(b), port.GreetingBytesMax)
	}
}
