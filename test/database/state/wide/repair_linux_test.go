package wide

import (
	"encoding/json"
	"fmt"
	"net/url"
	"time"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file has `berth job` and its calls. They act on idle keys that have one failed job each, and a
// cost is that of one key.

const (
	repairedKind = "repaired"
	failedToken  = "1-0123456789abcdef"
	failedHeader = `j{"jobs":[{"t":"` + failedToken + `","name":"count","at":4000000000000,` +
		`"tries":1,"error":"provider: status 503","failedAt":1700000000000}],"receipts":[],"floor":0}` + "\n"

	// repairCallers is the number of concurrent calls that the command makes.
	repairCallers = 4
)

// repair does something to the jobs of all keys of the kind.
type repair func(v *invoices, ids []placement.Identity)

func jobCommand(args ...string) repair {
	return func(v *invoices, _ []placement.Identity) { v.run(v.command(append([]string{"job"}, args...)...), nil) }
}

func forEachKey(call func(v *invoices, id placement.Identity) error) repair {
	return func(v *invoices, ids []placement.Identity) {
		v.Must(inParallel(repairCallers, len(ids), func(i int) error { return call(v, ids[i]) }))
	}
}

func repairByHTTP(verb, body string) repair {
	return forEachKey(func(v *invoices, id placement.Identity) error {
		return errorOf(v.callAPI("POST", "/v1/jobs/"+id.String()+":"+verb, body))
	})
}

func retryByGRPC(v *invoices, id placement.Identity) error {
	return errorOf(v.jobs.RetryJobs(v.ctx, &apiv1.RetryJobsRequest{Kind: id.Kind, Key: id.Key}))
}

func dropByGRPC(v *invoices, id placement.Identity) error {
	return errorOf(v.jobs.DropJob(v.ctx, &apiv1.DropJobRequest{Kind: id.Kind, Key: id.Key, Token: failedToken}))
}

// forEachPage reads all pages, which must cover each key once.
func forEachPage(read func(v *invoices, token string) (keys int, next string)) repair {
	return func(v *invoices, ids []placement.Identity) {
		total := 0
		listPages(func(token string) string {
			keys, next := read(v, token)
			total += keys
			return next
		})
		if total != len(ids) {
			v.T.Fatalf("the pages have %d keys, want %d", total, len(ids))
		}
	}
}

func listJobsByGRPC(v *invoices, token string) (keys int, next string) {
	page, err := v.jobs.ListJobs(v.ctx, &apiv1.ListJobsRequest{Kind: repairedKind, PageToken: token})
	v.Must(err)
	return len(page.Jobs), page.NextPageToken
}

func listJobsByHTTP(v *invoices, token string) (keys int, next string) {
	text, err := v.callAPI("GET", "/v1/jobs/"+repairedKind+"?pageToken="+url.QueryEscape(token), "")
	v.Must(err)
	var page struct {
		Jobs          []struct{}
		NextPageToken string
	}
	v.Must(json.Unmarshal(text, &page))
	return len(page.Jobs), page.NextPageToken
}

func sweepByGRPC(v *invoices, token string) (keys int, next string) {
	page, err := v.jobs.SweepJobs(v.ctx, &apiv1.SweepJobsRequest{Kind: repairedKind, PageToken: token})
	v.Must(err)
	return int(page.Woken), page.NextPageToken
}

func sweepByHTTP(v *invoices, token string) (keys int, next string) {
	text, err := v.callAPI("POST", "/v1/jobs/"+repairedKind+":sweep", fmt.Sprintf(`{"pageToken":%q}`, token))
	v.Must(err)
	var page struct {
		Woken         int `json:",string"`
		NextPageToken string
	}
	v.Must(json.Unmarshal(text, &page))
	return page.Woken, page.NextPageToken
}

// selectHeaders reads and parses the jobs with only the service's driver.
func selectHeaders(v *invoices, _ string) (keys int, next string) {
	return v.must("plain/busy", "headers", 1, ""), ""
}

// requestEach sends the service an ordinary request for each key.
func requestEach(op string) repair {
	return forEachKey(func(v *invoices, id placement.Identity) error { return errorOf(v.do(id.String(), op, 1, "")) })
}

var repairFeatures = []struct {
	feature   string
	sizes     []int
	runsJobs  bool // the cost and the floor each run one job for each key
	costs     map[string]repair
	floorName string
	floor     repair
}{
	{
		feature: "Job list", sizes: []int{20, 2_000},
		costs: map[string]repair{
			viaGRPC:    forEachPage(listJobsByGRPC),
			viaHTTP:    forEachPage(listJobsByHTTP),
			viaCommand: jobCommand("list", repairedKind, "--all"),
		},
		floorName: "`SELECT` and parse", floor: forEachPage(selectHeaders),
	},
	{
		feature: "Job retry", sizes: []int{4, 40}, runsJobs: true,
		costs: map[string]repair{
			viaGRPC:    forEachKey(retryByGRPC),
			viaHTTP:    repairByHTTP("retry", "{}"),
			viaCommand: jobCommand("retry", "--kind", repairedKind, "--failing"),
		},
		floorName: "a first update with a job", floor: requestEach("schedule"),
	},
	{
		feature: "Job drop", sizes: []int{4, 40},
		costs: map[string]repair{
			viaGRPC:    forEachKey(dropByGRPC),
			viaHTTP:    repairByHTTP("drop", fmt.Sprintf(`{"token":%q}`, failedToken)),
			viaCommand: jobCommand("drop", "--kind", repairedKind, "--failing"),
		},
		floorName: "a first update", floor: requestEach("update"),
	},
	{
		feature: "Job sweep", sizes: []int{4, 40},
		costs: map[string]repair{
			viaGRPC:    forEachPage(sweepByGRPC),
			viaHTTP:    forEachPage(sweepByHTTP),
			viaCommand: jobCommand("sweep", repairedKind),
		},
		floorName: "a first `Get`", floor: requestEach("get"),
	},
}

func (v *invoices) timeRepair(work repair, keys int, runsJobs bool) time.Duration {
	ids := v.storeIdleKeys(repairedKind, failedHeader, stateInput{size: 1_000, keys: keys})
	if runsJobs {
		v.finished += keys
	}
	return v.timeOf(v.counted(false), keys, func() {
		work(v, ids)
		if runsJobs {
			v.awaitFinished()
		}
	})
}

func repairRows(v func() *invoices, language string) (rows []row) {
	for _, f := range repairFeatures {
		for _, via := range []string{viaGRPC, viaHTTP, viaCommand} {
			for _, keys := range f.sizes {
				rows = append(rows, row{
					feature: f.feature, via: via + " and " + language, input: countText(keys, "keys"), floorName: f.floorName,
					cost:  func() time.Duration { return v().timeRepair(f.costs[via], keys, f.runsJobs) },
					floor: func() time.Duration { return v().timeRepair(f.floor, keys, f.runsJobs) },
				})
			}
		}
	}
	return rows
}
