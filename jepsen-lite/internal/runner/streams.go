package runner

import (
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
)

// chatsFlag makes a member process host chats.
const chatsFlag = "--chats"

// streamsScenario returns the scenario whose clients keep streams open to chats.
func streamsScenario() Scenario {
	return Scenario{
		Name:    "streams",
		About:   "WebSockets and gRPC streams stay open while their identities move, and members are paused, killed and restarted",
		Servers: 3, Streams: true,
		Faults: []nemesis.Fault{
			fault(nemesis.Pause, nemesis.Member, 3000*ms, pastLeases),
			fault(nemesis.Kill, nemesis.Member, 100*ms, 1000*ms),
			fault(nemesis.Restart, nemesis.Member, 100*ms, 1000*ms),
		},
	}
}

// chatArgs returns the arguments that make a member process host chats.
func (k *cluster) chatArgs(member string) []string {
	if !k.config.Scenario.Streams {
		return nil
	}
	return []string{chatsFlag, k.site(member).Address()}
}
