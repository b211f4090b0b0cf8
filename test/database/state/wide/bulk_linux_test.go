package wide

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file has the features for many identities. A cost is that of one identity.

// bulk does something to many identities of one kind.
type bulk func(s *site, ids []placement.Identity)

func bulkCommand(args ...string) bulk {
	return func(s *site, ids []placement.Identity) { s.run(s.command(append(args, "--stdin")...), ids) }
}

func listCommand(format string) bulk {
	return func(s *site, ids []placement.Identity) {
		s.run(s.command("list", "--all", "--kind", ids[0].Kind, "-o", format), nil)
	}
}

// inBatches calls f with as many identities as a request may have.
func inBatches(f func(s *site, batch []*apiv1.Identity) error) bulk {
	return func(s *site, ids []placement.Identity) {
		for part := range slices.Chunk(ids, apiv1.BatchMax) {
			batch := make([]*apiv1.Identity, len(part))
			for i, id := range part {
				batch[i] = &apiv1.Identity{Kind: id.Kind, Key: id.Key}
			}
			s.Must(f(s, batch))
		}
	}
}

func bulkByHTTP(verb string) bulk {
	return inBatches(func(s *site, batch []*apiv1.Identity) error {
		body, err := json.Marshal(map[string]any{"identities": batch})
		s.Must(err)
		return errorOf(s.callAPI("POST", "/v1/placements:"+verb, string(body)))
	})
}

var (
	placeByGRPC = inBatches(func(s *site, batch []*apiv1.Identity) error {
		return errorOf(s.placements.BatchPlace(s.ctx, &apiv1.BatchPlaceRequest{Identities: batch}))
	})
	lookUpByGRPC = inBatches(func(s *site, batch []*apiv1.Identity) error {
		return errorOf(s.placements.BatchLookup(s.ctx, &apiv1.BatchLookupRequest{Identities: batch}))
	})
)

func placeInGo(s *site, ids []placement.Identity) { s.place(ids) }

func lookUpInGo(s *site, ids []placement.Identity) { s.Must(errorOf(s.Client.LookupAll(s.ctx, ids))) }

// listPages reads pages until there is no next one.
func listPages(read func(token string) (next string)) {
	for token := read(""); token != ""; {
		token = read(token)
	}
}

func listByGRPC(s *site, ids []placement.Identity) {
	listPages(func(token string) string {
		page, err := s.placements.List(s.ctx, &apiv1.ListRequest{Kind: ids[0].Kind, PageSize: apiv1.BatchMax, PageToken: token})
		s.Must(err)
		return page.NextPageToken
	})
}

func listByHTTP(s *site, ids []placement.Identity) {
	listPages(func(token string) string {
		query := url.Values{"kind": {ids[0].Kind}, "pageSize": {fmt.Sprint(apiv1.BatchMax)}, "pageToken": {token}}
		text, err := s.callAPI("GET", "/v1/placements?"+query.Encode(), "")
		s.Must(err)
		var page struct{ NextPageToken string }
		s.Must(json.Unmarshal(text, &page))
		return page.NextPageToken
	})
}

func countCommand(s *site, ids []placement.Identity) {
	s.run(s.command("count", "--kind", ids[0].Kind, "--by", "member"), nil)
}

// bulkInput is the identities of a measurement.
type bulkInput int

const (
	sharedPlaced bulkInput = iota // all of their kind; they stay placed
	newUnplaced
	newPlaced
)

type bulkWork struct {
	run   bulk
	input bulkInput
}

var bulkFeatures = []struct {
	feature, via string
	cost         bulkWork
	floorName    string
	floor        bulkWork
	target       float64
}{
	{"List as a table", viaCommand, bulkWork{run: listCommand("table")}, "CSV", bulkWork{run: listCommand("csv")}, 1.6},
	{"List as JSON", viaCommand, bulkWork{run: listCommand("json")}, "CSV", bulkWork{run: listCommand("csv")}, 0},
	{"List as JSON lines", viaCommand, bulkWork{run: listCommand("jsonl")}, "CSV", bulkWork{run: listCommand("csv")}, 0},
	{"List as CSV", viaCommand, bulkWork{run: listCommand("csv")}, "gRPC", bulkWork{run: listByGRPC}, 0},
	{"List", viaHTTP, bulkWork{run: listByHTTP}, "gRPC", bulkWork{run: listByGRPC}, 0},
	{"Count", viaCommand, bulkWork{run: countCommand}, "CSV", bulkWork{run: listCommand("csv")}, 0},
	{"Lookup of many", viaGo, bulkWork{run: lookUpInGo}, "gRPC", bulkWork{run: lookUpByGRPC}, 0},
	{"Lookup of many", viaHTTP, bulkWork{run: bulkByHTTP("batchLookup")}, "gRPC", bulkWork{run: lookUpByGRPC}, 0},
	{"Lookup of many", viaCommand, bulkWork{run: bulkCommand("lookup")}, "gRPC", bulkWork{run: lookUpByGRPC}, 0},
	{"Place of many", viaGo, bulkWork{placeInGo, newUnplaced}, "gRPC", bulkWork{placeByGRPC, newUnplaced}, 0},
	{"Place of many", viaHTTP, bulkWork{bulkByHTTP("batchPlace"), newUnplaced}, "gRPC", bulkWork{placeByGRPC, newUnplaced}, 0},
	{"Place of many", viaCommand, bulkWork{bulkCommand("place"), newUnplaced}, "gRPC", bulkWork{placeByGRPC, newUnplaced}, 0},
	{"Remove of many", viaCommand, bulkWork{bulkCommand("remove"), newPlaced}, "`place`", bulkWork{bulkCommand("place"), newUnplaced}, 3},
}

func bulkRows(b *testing.B) (rows []row) {
	site := lazySite(b, "few", "many")
	sizes := map[string]int{"few": 1_600, "many": 16_000}
	for _, kind := range []string{"few", "many"} {
		n := sizes[kind]
		shared := lazily(func() []placement.Identity {
			ids := site().newIdentities(kind, n, usualKeyBytes)
			site().place(ids)
			return ids
		})
		measure := func(w bulkWork, via string) measurement {
			return func() time.Duration {
				s, ids := site(), shared()
				if w.input != sharedPlaced {
					ids = s.newIdentities("invoice", n, usualKeyBytes)
				}
				if w.input == newPlaced {
					s.place(ids)
				}
				// The library and the command line do a caller's work too, so the caller of their floor counts.
				return s.timeOf(s.counted(via != viaHTTP), n, func() { w.run(s, ids) })
			}
		}
		for _, f := range bulkFeatures {
			r := row{
				feature: f.feature, via: f.via, input: countText(n, "identities"),
				cost: measure(f.cost, f.via), floorName: f.floorName, floor: measure(f.floor, f.via), target: f.target,
			}
			if f.cost.input == sharedPlaced { // reads go first, because a listing also scans the identities of other kinds
				rows = slices.Insert(rows, 0, r)
			} else {
				rows = append(rows, r)
			}
		}
	}
	return rows
}
