package rafttransport_test

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/berth/berth/raftnode/internal/consensus/grouptest"
	"github.com/berth/berth/raftnode/internal/consensus/raftgroup"
)

func TestPreVote_DenialIsLogged(t *testing.T) {
	var log strings.Builder
	logger := hclog.New(&hclog.LoggerOptions{Output: &log})
	grouptest.Run(t, 2, func(_ *testing.T, c *grouptest.Cluster) {
		time.Sleep(10 * c.Timing.Election)
	}, grouptest.WithConfig(func(c *raftgroup.Config) {
		c.Logger = logger
		c.Abstains = func() bool { return c.Server == "s2" }
	}))
	const want = `denying a pre-vote: peer=s1 reason="this server may have lost its disk"`
	if !strings.Contains(log.String(), want) {
		t.Errorf("want %s in:\n%s", want, &log)
	}
}
