package raftnode_test

import (
	"fmt"
	"testing"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/nodetest"
	"github.com/berth/berth/raftnode/raftnodetest"
)

// The counter of these UUIDv7s is in the bytes from which a call derives the IDs of its steps.
func TestLocks_SequentialUUIDs(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		_, locks := nodetest.LockClients(c, c.Leader(nil))
		tokens := map[int]uint64{}
		for _, again := range []bool{false, true} {
			for n := range 8 {
				retry := &apiv1.Retry{RequestId: fmt.Sprintf("0192f3a4-5b6c-7%03x-8000-0123456789ab", n), Again: again}
				resp, err := locks.AcquireLock(t.Context(), &apiv1.AcquireLockRequest{Name: fmt.Sprint("lock-", n), Holder: "h", Retry: retry})
				if err != nil || again && resp.Token != tokens[n] {
					t.Fatalf("call %d, again %t: %v, %v; the first token was %d", n, again, resp, err, tokens[n])
				}
				tokens[n] = resp.Token
			}
		}
	})
}

func TestHTTP_OpenAPI(t *testing.T) {
	nodetest.WithMember(t, 1, nil, func(t *testing.T, c *raftnodetest.Cluster, _ *lookupclient.Client) {
		w := nodetest.HTTP(t, c, c.Leader(nil))
		a := w.Get("/openapi.json")
		paths, _ := a.OK()["paths"].(map[string]any)
		if a.Header.Get("Content-Type") != "application/json" || paths["/v1/snapshot"] == nil || paths["/v1/cluster"] == nil {
			t.Errorf("content type %q, %d paths", a.Header.Get("Content-Type"), len(paths))
		}
		if a := w.Get("/v1/snapshot"); a.Header.Get("Content-Type") != "application/octet-stream" {
			t.Errorf("the snapshot has the content type %q", a.Header.Get("Content-Type"))
		}
	})
}
