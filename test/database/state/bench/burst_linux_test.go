package bench

import (
	"math/rand/v2"
	"testing"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/test/database/internal/openloop"
)

// BenchmarkBurst measures how a service without settings recovers from a burst behind agents. Run it with -benchtime 1x.
func BenchmarkBurst(b *testing.B) {
	s := newSite(b)
	for _, f := range frameworks {
		b.Run(f.name, func(b *testing.B) {
			l := proctest.New(b)
			openloop.Comparison{
				Berth:     s.newOpenLoop(b, service{"berth", s.startAgents(l, f, "berth")}),
				Stateless: s.newOpenLoop(b, service{"row-lock", s.startStateless(l, f)}),
			}.RunOverload(b)
		})
	}
}

func (s *site) newOpenLoop(b *testing.B, target service) *openloop.Loop {
	// In berth_state, the kind precedes the prefix.
	const selectCounts = `SELECT split_part(identity, $1, 2), coalesce((value::json ->> 'count')::bigint, 0)
		FROM (SELECT identity, value FROM documents UNION ALL SELECT identity, value FROM berth_state) AS carts
		WHERE strpos(identity, $1) > 0`
	return openloop.New(openloop.Service{
		Name:         target.name,
		Address:      func() string { return target.addresses[rand.N(len(target.addresses))] },
		Path:         "/carts/%s",
		StoredCounts: func(prefix string) map[int]int64 { return openloop.QueryCounts(b, s.db, selectCounts, prefix) },
	}, warmWrites.keys)
}
