package raftnode_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/raftnode"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// A server of one cluster is down, and a new cluster's server in the same slot gets its address.
func TestSlot_ReusedAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for name, tt := range map[string]struct {
		join  []string
		hosts []string
	}{
		"three servers": {[]string{"s1:7421", "t2:7421", "t3:7421"}, []string{"s1", "t2", "t3"}},
		"no join":       {nil, []string{"s1"}},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.WithCluster(t, 3, func(c *raftnode.Config) {
				c.Join, c.Expect = []string{"s1:7421", "s2:7421", "s3:7421"}, 3
				if c.Name[0] == 't' {
					c.Name, c.Join, c.Expect = "s"+c.Name[1:], tt.join, len(tt.hosts)
				}
				inSlot(c)
			}, func(t *testing.T, c *raftnodetest.Cluster) {
				cluster, voters := formedSlots(t, c), votersOf(t, c)
				down := c.Servers[0]
				down.Stop()
				for i, host := range tt.hosts {
					s := c.Add([]string{"t1", "t2", "t3"}[i])
					s.Host = host
					s.Start()
				}
				time.Sleep(15 * time.Second)
				down.Host = "moved"
				down.Start()
				time.Sleep(15 * time.Second)
				for _, s := range c.Servers[3:] {
					if got := s.Node.Cluster(); got == "" || got == cluster {
						t.Errorf("%s is in cluster %q, want a new one", s.Name, got)
					}
					s.Stop()
				}
				if got := votersOf(t, c); !slices.Equal(got, voters) || down.Node.Ready(t.Context()) != nil {
					t.Errorf("the voters are %v, want %v and all of them ready", got, voters)
				}
			})
		})
	}
}

func TestJoinCluster(t *testing.T) {
	const other = "aaaaaaaaaaaaaaaaaaaa"
	want := other
	nodetest.WithCluster(t, 1, func(c *raftnode.Config) {
		if c.Expect = 1; c.Name == "s2" {
			c.JoinCluster = want
		}
	}, func(t *testing.T, c *raftnodetest.Cluster) {
		cluster := c.Leader(nil).Node.Cluster()
		s := c.Add("s2")
		for _, step := range [][2]string{{other, ""}, {cluster, cluster}} {
			want = step[0]
			s.Start()
			time.Sleep(5 * time.Second)
			if got := s.Node.Cluster(); got != step[1] {
				t.Errorf("told to join %s: joined %q, want %q", want, got, step[1])
			}
			s.Stop()
		}
		want = other
		if err := s.TryStart(); !errors.Is(err, raftnode.ErrForeignCluster) {
			t.Errorf("on another cluster's directory: got %v, want ErrForeignCluster", err)
		}
		want = "prod"
		if field, ok := errors.AsType[*raftnode.FieldError](s.TryStart()); !ok || field.Field != "JoinCluster" {
			t.Errorf("with an invalid ID: got %v, want an error for JoinCluster", field)
		}
	})
}
