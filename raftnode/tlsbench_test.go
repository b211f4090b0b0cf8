package raftnode_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
	"github.com/berth/berth/raftnode"
)

// BenchmarkEncrypted compares client lookups with and without TLS.
func BenchmarkEncrypted(b *testing.B) {
	authority, _, err := mtls.OpenAuthority(b.TempDir())
	if err != nil {
		b.Fatal(err)
	}
	encrypted, err := authority.Issue("all", 1<<40, "127.0.0.1")
	if err != nil {
		b.Fatal(err)
	}
	outer, clients := b, map[string]*lookupclient.Client{}
	for name, files := range map[string]mtls.Files{"no": {}, "yes": encrypted} {
		open := func() *lookupclient.Client {
			leader, _ := benchCluster(outer, func(c *raftnode.Config) { c.TLS = files })
			settle(outer, leader)
			c, err := lookupclient.Open(lookupclient.Config{Servers: []string{leader.GRPCAddr()}, ServersOnly: true, TLS: files})
			if err != nil {
				outer.Fatal(err)
			}
			outer.Cleanup(func() { _ = c.Close() })
			return c
		}
		for _, callers := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/callers=%d", name, callers), func(b *testing.B) {
				if clients[name] == nil {
					clients[name] = open()
				}
				load(b, callers, 1, func(n int) error {
					_, err := clients[name].Lookup(context.Background(), placement.Identity{Kind: "cart", Key: benchKey(n)})
					return err
				})
			})
		}
	}
}
