package runner

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"strings"

	"github.com/berth/berth/jepsen-lite/nemesis"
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

// requireMemberFlag returns an error if a flag is needed and the binary's members lack it. The flag
// is named after what they host.
func (c *Config) requireMemberFlag(ctx context.Context, needed bool, flag string) error {
	if !needed {
		return nil
	}
	help, err := exec.CommandContext(ctx, c.Binary, slices.Concat(c.Command, []string{"member", "--help"})...).Output()
	if err == nil && !strings.Contains(string(help), flag) {
		return &UnavailableError{errors.New("the binary is too old to host " + strings.TrimPrefix(flag, "--"))}
	}
	return nil // a binary that does not run is reported when the cluster starts
}

// chatArgs returns the arguments that make a member process host chats.
func (k *cluster) chatArgs(member string) []string {
	if !k.config.Scenario.Streams {
		return nil
	}
	return []string{chatsFlag, k.site(member).Address()}
}
