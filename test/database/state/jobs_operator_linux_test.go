package state

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/berth/berth/internal/keywork/jobrow"
	"github.com/berth/berth/internal/proctest"
)

// From an alert, an operator finds the key, the job and the cause, and retries or drops it, with berth alone. The
// services have no route or code for that. The incidents that need time are written into the table.
func TestJobs_Operator(t *testing.T) {
	t.Parallel()
	program := buildService(t, "accounts")
	for _, class := range []string{"go", "express", "fastapi", "flask"} {
		t.Run(class, func(t *testing.T) {
			t.Parallel()
			b := startBankOf(t, 1, program, class, class)
			b.repairRestoreAndOutage()
			b.repairBadArgument()
			b.repairHungCall()
			b.repairRenamedJob()
			b.repairMessage()
			b.meetMistakes()
			b.readPages()
		})
	}
}

// berth runs a command, and returns its output and its exit status.
func (b *bank) berth(command string) (string, int) {
	return b.Output(slices.Concat(strings.Fields(command), b.tls, []string{"--server", strings.Join(b.Servers, ",")})...)
}

func (b *bank) try(command string, status int, pattern string) (output string, _ error) {
	output, got := b.berth(command)
	if got != status || !regexp.MustCompile(pattern).MatchString(output) {
		return output, fmt.Errorf("berth %s: got status %d, want %d and a match of %q:\n%.2000s", command, got, status, pattern, output)
	}
	return output, nil
}

// want runs a command that must have an exit status, and whose output must match a regular expression.
func (b *bank) want(command string, status int, pattern string) string {
	b.T.Helper()
	output, err := b.try(command, status, pattern)
	b.Must(err)
	return output
}

// wantSoon repeats a command until it succeeds with a match.
func (b *bank) wantSoon(command, pattern string) (output string) {
	b.T.Helper()
	b.Await(command, func() (err error) {
		if output, err = b.try(command, 0, pattern); err != nil {
			time.Sleep(200 * time.Millisecond)
		}
		return err
	})
	return output
}

// plant writes the row of an idle key that has no alarm, as a restore does that no instance notices.
func (b *bank) plant(key, column string) {
	b.T.Helper()
	_, err := b.database.Exec("INSERT INTO berth_state VALUES ($1, 0, 1, $2)", "account/"+key, column)
	b.Must(err)
}

// plantedJob returns a job that is due after some time, and whose result logs "done ID".
func plantedJob(id string, in time.Duration) jobrow.Entry {
	return jobrow.Entry{Token: "1-" + id, Name: "work", At: time.Now().Add(in).UnixMilli(), Args: toJSON(accountOrder{ID: id, To: "secret-payee"})}
}

// failedJob returns a job that has failed for half an hour, and has a long backoff.
func failedJob(id, text string) jobrow.Entry {
	e := plantedJob(id, 30*time.Minute)
	e.Tries, e.Error, e.FailedAt = 11, text, time.Now().Add(-30*time.Minute).UnixMilli()
	return e
}

func (b *bank) countLines(key, prefix string) (n int) {
	var column string
	_ = b.database.QueryRow("SELECT value FROM berth_state WHERE identity = $1", "account/"+key).Scan(&column) // it may not exist yet
	return strings.Count(column, `"`+prefix)
}

func (b *bank) awaitResult(key, id string) {
	b.T.Helper()
	proctest.Await(b.T, "the job "+id+" has stored no result", func() bool { return b.countLines(key, "done "+id) == 1 })
}

// awaitFirstSweep waits for the sweep of a kind's first instance, which would wake a planted row. The mark gets one write
// for its cluster, and two for that sweep.
func (b *bank) awaitFirstSweep() {
	b.T.Helper()
	b.Await("the first sweep", func() error {
		const query = "SELECT version FROM berth_state WHERE identity = 'berth-sweep-account' AND version >= 3 AND value NOT LIKE '%sweeper%'"
		return b.database.QueryRow(query).Scan(new(int))
	})
}

func (b *bank) repairRestoreAndOutage() {
	b.awaitFirstSweep()
	b.plant("restored", columnWith("", plantedJob("lost", -time.Hour)))
	b.plant("unpaid", columnWith("", failedJob("pay", "provider\x1b[2J\nis down"), plantedJob("expire", 24*time.Hour)))
	list := b.want("job list --failing", 0, `account/restored +work +- +1-lost +due .*\naccount/unpaid +work +- +1-pay +failed +11 .*provider.*is down\n$`)
	if list += b.want("job list account -o json", 0, "1-expire"); strings.Contains(list, "\x1b") || strings.Contains(list, "secret-payee") {
		b.T.Errorf("the lists have a control character or an argument:\n%q", list)
	}
	b.want("job sweep account --dry-run", 0, "would wake 2 keys")
	b.want("job sweep account", 0, `woke [2-9] keys`)
	b.awaitResult("restored", "lost")

	b.wantSoon("status", "note: kind account has 1 stuck job or message; .* berth job list --kind account --failing")
	b.want("job retry --kind account --failing --dry-run", 0, "1-pay")
	b.want("job retry --kind account --failing", 0, "account/unpaid: retried 1; 1 scheduled for later")
	b.awaitResult("unpaid", "pay")
	b.want("job retry account/unpaid 1-expire", 1, "nothing was retried")
	b.Await("the end of the note", func() error {
		if output, _ := b.berth("status"); strings.Contains(output, "stuck") {
			time.Sleep(200 * time.Millisecond)
			return fmt.Errorf("got the status:\n%s", output)
		}
		return nil
	})
}

func (b *bank) repairBadArgument() {
	job := plantedJob("bad", 0)
	job.Args = json.RawMessage("7")
	b.plant("bad", columnWith("", job))
	b.want("job retry account/bad", 0, "account/bad: retried")
	b.wantSoon("job list account/bad --failing", `1-bad +failed .* [A-Za-z]`)
	b.want("job drop account/bad 1-bad", 0, `dropped the job work \(1-bad\)`)
	b.want("job drop account/bad 1-bad", 3, "JOB_NOT_FOUND")
}

func (b *bank) repairHungCall() {
	if !b.ledger.post([]string{b.agents[0].Listen}, "hung", accountOrder{ID: "call", To: "other", WorkMs: 3_600_000}) {
		b.T.Fatal("the order has failed")
	}
	const running = `work +- +(\S+) +running +0 +running for`
	token := regexp.MustCompile(running).FindStringSubmatch(b.wantSoon("job list account/hung", running))[1]
	b.want("job retry account/hung "+token, 0, "retried 1; 1 aborted")
	b.wantSoon("job list account/hung", token+" +running +0 ")
	b.want("job drop account/hung "+token, 0, "dropped the job work")
	b.want("job list account/hung --name work", 0, `ERROR\n$`)
}

func (b *bank) repairRenamedJob() {
	for _, key := range []string{"old-1", "old-2"} {
		job := plantedJob(key, -time.Second)
		job.Name = "oldWork"
		b.plant(key, columnWith("", job))
	}
	b.want("job retry account/old-1", 1, "1 without a handler")
	b.wantSoon("job list --kind account --failing", "oldWork .* no job with that name")
	b.want("job list --kind account --by name", 0, `account +oldWork +- +2 +1\n`)
	b.want("job drop --kind account", 2, "add --failing or --name")
	b.want("job drop --kind account --name=", 2, "--name is empty")
	b.want("job drop --kind account --name oldWork --dry-run", 0, "2 jobs or messages are selected")
	b.want("job drop --kind account --name oldWork -o jsonl", 0, `(?s)"key":"old-1".*"result".*"key":"old-2".*"result"`)
	b.want("job list --kind account --name oldWork", 0, `ERROR\n$`)
}

func (b *bank) repairMessage() {
	now := time.Now().UnixMilli()
	mistyped := jobrow.Entry{Token: "1-mistyped", Name: "kredit", To: "account/payee", At: now, Stamp: now}
	behind := jobrow.Entry{Token: "1-behind", Name: "credit", To: "account/payee", At: now, Stamp: now, Args: toJSON("behind")}
	b.plant("payer", columnWith("", mistyped, behind))
	b.want("job retry account/payer", 0, "account/payer: retried")
	b.wantSoon("job list account/payer --failing", `kredit +account/payee +1-mistyped +failed`)
	b.want("job drop account/payer 1-mistyped", 0, "may have arrived already")
	proctest.Await(b.T, "the next message has not arrived", func() bool { return b.countLines("payee", "received behind") == 1 })
}

func (b *bank) meetMistakes() {
	b.want("job retry account/typo", 3, "JOB_NOT_FOUND")
	b.want("lookup account/typo", 3, "NOT_PLACED")
	b.want("job list acount", 1, "no member hosts kind acount")

	b.plant("blocked", columnWith("", failedJob("held", "down")))
	b.want("block account/blocked", 0, "")
	b.want("job list account/blocked", 0, `(?s)1-held +blocked .*berth unblock account/blocked`)
	b.want("job drop account/blocked 1-held", 1, "IDENTITY_BLOCKED")

	b.plant("unloadable", columnWith("{no JSON", failedJob("stranded", "down")))
	b.want("job list account/unloadable", 0, "1-stranded")
	if output, status := b.berth("job retry account/unloadable --timeout 3s"); status == 0 {
		b.T.Errorf("the retry of a key that cannot be loaded has succeeded:\n%s", output)
	}

	b.plant("edited", "j{by hand\n{}")
	b.want("job list account", 1, `(?s)1-held.*warning: account/edited: .* is invalid`)
	b.want("job retry account/edited", 1, "MEMBER_FAILED.* is invalid")
}

// readPages lists more jobs than fit into a page: in many rows, and in one.
func (b *bank) readPages() {
	var entries []jobrow.Entry
	for i := range 1500 {
		entries = append(entries, plantedJob(fmt.Sprint("paged-", i), time.Hour))
		entries[i].Name = "paged"
	}
	b.plant("wide", columnWith("", entries...))
	b.plantMany("narrow-", 200, columnWith("", entries[0]))
	b.want("job list account --name paged --by name", 1, `account +paged +- +1700 +0\n`)
	first := b.want("job list account/wide --limit 2", 0, `1-paged-1 .*\nmore: --page \S+,`)
	token := regexp.MustCompile(`--page (\S+),`).FindStringSubmatch(first)[1]
	b.want("job list account/wide --limit 1 --page "+token, 0, `ERROR\naccount/wide +paged +- +1-paged-2 `)
}

func (b *bank) plantMany(prefix string, n int, column string) {
	_, err := b.database.Exec("INSERT INTO berth_state SELECT $1::text || i, 0, 1, $2 FROM generate_series(1, $3::int) i", "account/"+prefix, column, n)
	b.Must(err)
}

// BenchmarkJobs_Operator times the commands on three instances with TLS, for a kind with 100,000 rows, of which 100 have
// a job that fails. Four customers send requests meanwhile. Run it with -benchtime 1x.
func BenchmarkJobs_Operator(bench *testing.B) {
	program := buildService(bench, "accounts")
	for _, class := range []string{"go", "express", "flask"} {
		bench.Run(class, func(bench *testing.B) {
			b := startBankOf(bench, 3, program, class, class, class)
			b.plantMany("", 99_900, `{"log":["`+strings.Repeat("x", 200)+`"]}`)
			for i := range 100 {
				b.plant(fmt.Sprint(i*999, "-unpaid"), columnWith("", failedJob("pay", "the provider is down")))
			}
			incarnations := b.incarnations()
			stopCustomers := b.sendRequests()
			measure := func(unit string, do func()) {
				began := time.Now()
				do()
				bench.ReportMetric(time.Since(began).Seconds(), unit)
			}
			measure("list-s", func() { b.want("job list --failing --all", 0, `(.*-unpaid .*\n){100}$`) })
			measure("retry-until-result-s", func() {
				b.want("job retry account/0-unpaid", 0, "retried 1")
				b.awaitResult("0-unpaid", "pay")
			})
			measure("sweep-s", func() { b.want("job sweep account", 0, "swept kind account") })
			requests, failures := stopCustomers()
			bench.ReportMetric(float64(requests), "requests")
			bench.ReportMetric(float64(failures), "failed-requests")
			if after := b.incarnations(); !slices.Equal(after, incarnations) {
				bench.Errorf("a member has lost its lease: got the incarnations %v, want %v", after, incarnations)
			}
		})
	}
}

func (b *bank) incarnations() []string {
	return regexp.MustCompile(`"incarnation": ?"\d+"`).FindAllString(b.want("member list -o jsonl", 0, "incarnation"), -1)
}

// sendRequests changes accounts through all instances, about 40 times a second.
func (b *bank) sendRequests() (stop func() (requests, failures int64)) {
	var isStopped atomic.Bool
	var requests, failures atomic.Int64
	var customers sync.WaitGroup
	for range 4 {
		customers.Go(func() {
			for ; !isStopped.Load(); time.Sleep(100 * time.Millisecond) {
				n := requests.Add(1)
				if !b.ledger.post([]string{b.agents[n%3].Listen}, fmt.Sprint(n%50), accountOrder{ID: "none", Cancels: true}) {
					failures.Add(1)
				}
			}
		})
	}
	return func() (int64, int64) {
		isStopped.Store(true)
		customers.Wait()
		return requests.Load(), failures.Load()
	}
}
