package bench

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
)

// jobLoad is one row of [BenchmarkJobs].
type jobLoad struct {
	work           string
	keys           int
	perSecond      int // zero means closed loops
	hasWaitingJobs bool
}

func fullLoad(work string) jobLoad  { return jobLoad{work: work, keys: 1000} }
func pacedLoad(work string) jobLoad { return jobLoad{work: work, keys: 100, perSecond: 100} }

// loadOnOneKey is slow enough that the key's changes share no writes.
func loadOnOneKey(hasWaitingJobs bool) jobLoad {
	return jobLoad{work: "job", keys: 1, perSecond: 20, hasWaitingJobs: hasWaitingJobs}
}

const (
	// jobsWarmUp lets the measurement begin with the alarms and the ends of delivery records that earlier requests
	// cause. Those stand in for the ones that follow its end.
	jobsWarmUp = 5 * time.Second
	// messageBacklogMax keeps the callers from outrunning the deliveries, which would then go in large batches.
	messageBacklogMax = 2000
	// sampleInterval is the number of paced jobs for each that logs its start.
	sampleInterval = 5
)

// counters are the instances of one service.
type counters struct {
	*site
	client    *http.Client
	urls      []string
	processes []*proctest.Process // their logs have the starts of jobs
	doneQuery string              // returns the finished jobs and messages of the keys with a prefix
	idleShare float64             // of a CPU; it does not count for the requests
}

type outcome struct {
	rate float64       // of the requests whose work has finished
	cpu  time.Duration // for each
}

// jobRun is one load on its own keys.
type jobRun struct {
	*counters
	jobLoad
	b      *testing.B
	prefix string

	requests  atomic.Int64 // that the service has acknowledged
	commits   sync.Map     // by the ID of a sample, in Unix microseconds
	isBlocked atomic.Bool  // by the backlog
}

func (c *counters) newRun(b *testing.B, load jobLoad) *jobRun {
	return &jobRun{counters: c, jobLoad: load, b: b, prefix: fmt.Sprint(rand.Uint32(), "-")}
}

// measure reports and returns the outcome of a load. Its time lasts until all work has finished.
func (c *counters) measure(b *testing.B, load jobLoad) outcome {
	r := c.newRun(b, load)
	r.warmUp()

	before, cpuBefore, begin := r.requests.Load(), c.cpuTime(), time.Now()
	for b.Loop() {
		r.sendFor(*roundLength)
	}
	took, requests := time.Since(begin), r.requests.Load()-before
	busy := c.busyTimeSince(cpuBefore, begin)
	got := outcome{rate: float64(requests) / took.Seconds(), cpu: busy / time.Duration(max(requests, 1))}

	b.ReportMetric(0, "ns/op")
	b.ReportMetric(got.rate, "finished/s")
	b.ReportMetric(got.cpu.Seconds()*1000, "cpu-ms")
	if delays := r.startDelays(); len(delays) > 0 {
		b.ReportMetric(delays[len(delays)/2].Seconds()*1000, "median-start-ms")
	}
	return got
}

// busyTimeSince returns the CPU time since an earlier reading, less what idle processes would have used.
func (c *counters) busyTimeSince(cpuBefore time.Duration, begin time.Time) time.Duration {
	return c.cpuTime() - cpuBefore - time.Duration(c.idleShare*float64(time.Since(begin)))
}

func (r *jobRun) warmUp() {
	if r.hasWaitingJobs {
		r.post(0, "work=waiting")
	}
	var next atomic.Int64
	inParallel(callersMax, func() {
		for key := next.Add(1) - 1; key < int64(r.keys); key = next.Add(1) - 1 {
			r.request(int(key), "")
		}
	})
	r.sendFor(min(jobsWarmUp, *warmUpMax))
	r.commits.Clear()
}

func (r *jobRun) sendFor(length time.Duration) {
	end := time.Now().Add(length)
	if r.perSecond > 0 {
		r.sendPaced(end)
	} else {
		r.sendInLoops(end)
	}
	if r.work != "update" {
		r.awaitWork()
	}
}

func (r *jobRun) sendPaced(end time.Time) {
	var running sync.WaitGroup
	for n, next := 0, time.Now(); next.Before(end); n, next = n+1, next.Add(time.Second/time.Duration(r.perSecond)) {
		time.Sleep(time.Until(next))
		sample := ""
		if r.work == "job" && n%sampleInterval == 0 {
			sample = fmt.Sprint(rand.Int())
		}
		running.Go(func() { r.request(rand.N(r.keys), sample) })
	}
	running.Wait()
}

func (r *jobRun) sendInLoops(end time.Time) {
	var limiter sync.WaitGroup
	if r.work == "message" {
		limiter.Go(func() {
			for ; time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
				r.isBlocked.Store(r.requests.Load()-r.countDone() > messageBacklogMax)
			}
		})
	}
	inParallel(callersMax, func() {
		for time.Now().Before(end) && !r.b.Failed() {
			if r.isBlocked.Load() {
				time.Sleep(50 * time.Millisecond)
			} else {
				r.request(rand.N(r.keys), "")
			}
		}
	})
	limiter.Wait()
}

// awaitWork returns once the database has exactly one result for each request.
func (r *jobRun) awaitWork() {
	want := r.requests.Load()
	got := r.countDone()
	for end := time.Now().Add(proctest.Timeout); got < want && time.Now().Before(end) && !r.b.Failed(); got = r.countDone() {
		time.Sleep(50 * time.Millisecond)
	}
	if got != want {
		r.b.Fatalf("got %d results, want one for each of the %d requests", got, want)
	}
}

func (r *jobRun) countDone() (n int64) {
	if err := r.db.QueryRow(r.doneQuery, r.prefix).Scan(&n); err != nil {
		r.b.Error(err)
	}
	return n
}

func (r *jobRun) request(key int, sample string) {
	query := "work=" + r.work
	if r.work == "message" {
		query += fmt.Sprint("&to=", r.prefix, rand.N(r.keys))
	}
	if sample != "" {
		query += "&sample=" + sample
	}
	committed := r.post(key, query)
	r.requests.Add(1)
	if sample != "" {
		r.commits.Store(sample, committed)
	}
}

// post returns the time of the commit.
func (r *jobRun) post(key int, query string) (unixMicro int64) {
	resp, err := r.client.Post(fmt.Sprint(r.urls[rand.N(len(r.urls))], "/counters/", r.prefix, key, "?", query), "", nil)
	if err != nil {
		r.b.Error(err)
		return 0
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil {
		unixMicro, err = strconv.ParseInt(string(text), 10, 64)
	}
	if err != nil || resp.StatusCode != http.StatusOK {
		r.b.Errorf("got %s, %.200q and %v, want status 200 and a time", resp.Status, text, err)
	}
	return unixMicro
}

var startLine = regexp.MustCompile(`started (\d+) (\d+)`)

// startDelays returns the sorted times from the samples' commits to the starts of their jobs.
func (r *jobRun) startDelays() (delays []time.Duration) {
	for _, p := range r.processes {
		for _, match := range startLine.FindAllStringSubmatch(p.Log(), -1) {
			if committed, ok := r.commits.Load(match[1]); ok {
				started, _ := strconv.ParseInt(match[2], 10, 64) // it has only digits
				delays = append(delays, time.Duration(started-committed.(int64))*time.Microsecond)
			}
		}
	}
	slices.Sort(delays)
	return delays
}
