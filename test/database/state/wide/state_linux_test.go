package wide

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/berth/berth/internal/proctest"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/placement"
)

// This file has the stored state, in a service of each language. The three services have one protocol:
//
//	POST /KIND/KEY?op=OP&n=N
//
// does an operation N times, and responds with a number. The kind chooses the State: plain, timed (with a
// deadline), worker and repaired (with jobs and a message), and stepped and swept (with a step).
//
//	set             stores the body as the value, and keeps it as the sample
//	get, update     call that method; update returns the value's count
//	parse, rewrite  parse the sample; rewrite also prints the result, and stores that as write does
//	write, select   use only the driver: store the sample, or read and parse the kind's rows
//	headers         uses only the driver: reads and parses the jobs of the kind repaired
//	list, sweep     call that method, and return the number of keys
//	schedule, send  add a job, or a message to the key "inbox"
//	limited         adds a job that has a timeout, and of which only one runs at a time
//	later, cancel   add a job for tomorrow and get its token, or cancel it
//	finished        returns how many jobs and messages have made their change
//	watch           watches the key until its count is N; it does so only once

// invoices is a site with a database and one service.
type invoices struct {
	*site
	db       *sql.DB
	jobs     apiv1.JobsClient
	address  string
	pid      int // of the service, without its agent
	finished int // jobs and messages
}

var stateKinds = []string{"plain", "timed", "worker", repairedKind, "stepped", "swept"}

// startInvoices starts a service. program gets the port and the database's URL as further arguments.
func startInvoices(b *testing.B, language string, program ...string) *invoices {
	v := &invoices{site: newSite(b)}
	v.jobs = apiv1.NewJobsClient(v.conn)
	source := proctest.StartPostgres(b)
	url := "postgres://test@/postgres?" + strings.Fields(source)[0] // host=DIRECTORY
	var err error
	v.db, err = sql.Open("pgx", url)
	v.Must(err)
	b.Cleanup(func() { _ = v.db.Close() })
	v.Must(errorOf(v.db.Exec(`CREATE TABLE samples (id int PRIMARY KEY, value text); INSERT INTO samples VALUES (1, '')`)))

	if language == viaGo {
		v.address = v.Address()
		args := []string{v.address, url, v.Address(), v.server.GRPC, v.TLS.Cert, v.TLS.Key, v.TLS.CA}
		v.pid = v.Command("service", append(program, args...)...).Start().PID()
		v.Await("the service", func() error { return errorOf(v.do("plain/first", "get", 1, "")) })
		return v
	}
	var routes []string
	for _, kind := range stateKinds {
		routes = append(routes, "--route", kind+"=/"+kind+"/{key}")
	}
	agent := v.startAgent("agent", func(port string) []string { return slices.Concat(program, []string{port, url}) }, routes...)
	v.address, v.pid = agent.Listen, agent.ServicePID()
	return v
}

func (v *invoices) do(identity, op string, n int, body string) (int, error) {
	text, err := v.request("POST", fmt.Sprintf("http://%s/%s?op=%s&n=%d", v.address, identity, op, n), body)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

func (v *invoices) must(identity, op string, n int, body string) int {
	result, err := v.do(identity, op, n, body)
	v.Must(err)
	return result
}

// newInvoice returns the JSON of a value of about the given size.
func (v *invoices) newInvoice(size int) string {
	const lineBytes = 125
	value := invoice{Lines: map[string]*invoiceLine{}}
	for i, id := range v.newIdentities("", size/lineBytes, usualKeyBytes) {
		billed := time.Unix(1_700_000_000+v.random.Int64N(1e8), 0).UTC()
		value.Lines[id.Key] = &invoiceLine{Text: fmt.Sprint("Consulting, part ", i), Cents: v.random.IntN(1e6), Billed: billed, Tax: &tax{19, "standard"}}
	}
	text, err := json.Marshal(value)
	v.Must(err)
	return string(text)
}

// stateInput is a size of values, with numbers that keep each measurement short.
type stateInput struct{ size, repeats, requests, keys int }

// turnsInService steadies the rows of timeInService. One turn is so short that a garbage collection, the
// compiler of Node.js or a change in the machine's speed can double it.
const turnsInService = 8

// timeInService returns the service's cost of an operation that one request repeats.
func (v *invoices) timeInService(kind, op string, in stateInput) time.Duration {
	v.must(kind+"/busy", "set", 1, v.newInvoice(in.size))
	v.must(kind+"/busy", op, in.repeats/4, "") // it warms up the code
	return v.timeOf([]int{v.pid}, in.repeats, func() { v.must(kind+"/busy", op, in.repeats, "") })
}

// timeOperations returns the cost of a request to four keys, and of the work that it causes.
func (v *invoices) timeOperations(op string, in stateInput) time.Duration {
	const keys = 4
	for key := range keys {
		v.must(fmt.Sprint("worker/", key), "set", 1, v.newInvoice(in.size))
	}
	if op != "update" {
		v.finished += in.requests
	}
	return v.timeOf(v.counted(false), in.requests, func() {
		v.Must(inParallel(keys, in.requests, func(i int) error { return errorOf(v.do(fmt.Sprint("worker/", i%keys), op, 1, "")) }))
		v.awaitFinished()
	})
}

func (v *invoices) awaitFinished() {
	proctest.Await(v.T, "the jobs and messages", func() bool { return v.must("plain/busy", "finished", 1, "") >= v.finished })
}

// timeWatched returns the cost of an update that some requests watch.
func (v *invoices) timeWatched(watchers int, in stateInput) time.Duration {
	const identity = "plain/watched"
	v.must(identity, "set", 1, v.newInvoice(in.size))
	ended := make(chan error, 1)
	go func() {
		ended <- inParallel(watchers, watchers, func(int) error { return errorOf(v.do(identity, "watch", in.requests, "")) })
	}()
	time.Sleep(50 * time.Millisecond) // a watch that begins later only has less to do
	return v.timeOf(v.counted(false), in.requests, func() {
		for range in.requests {
			v.must(identity, "update", 1, "")
		}
		v.Must(<-ended)
	})
}

// storeIdleKeys stores values of new keys, and removes the kind's other rows if it is read as a whole.
func (v *invoices) storeIdleKeys(kind, header string, in stateInput) []placement.Identity {
	if kind == "swept" || kind == repairedKind {
		v.Must(errorOf(v.db.Exec(`DELETE FROM berth_state WHERE identity LIKE $1`, kind+"/%")))
	}
	ids := v.newIdentities(kind, in.keys, usualKeyBytes)
	var identities []string
	for _, id := range ids {
		identities = append(identities, id.String())
	}
	const insert = `INSERT INTO berth_state (identity, epoch, version, value) SELECT unnest($1::text[]), 1, 1, $2`
	v.Must(errorOf(v.db.Exec(insert, identities, header+v.newInvoice(in.size))))
	return ids
}

// requestAll sends one request for each identity.
func (v *invoices) requestAll(ids []placement.Identity, op string) {
	v.Must(inParallel(16, len(ids), func(i int) error { return errorOf(v.do(ids[i].String(), op, 1, "")) }))
}

// timeFirstCalls returns the cost of a request for an idle key, which includes its placement and its load.
func (v *invoices) timeFirstCalls(kind, op string, in stateInput) time.Duration {
	ids := v.storeIdleKeys(kind, "", in)
	return v.timeOf(v.counted(false), in.keys, func() { v.requestAll(ids, op) })
}

// timeSecondCalls returns the cost of a request for a key that an earlier request has loaded.
func (v *invoices) timeSecondCalls(earlier, op string, in stateInput) time.Duration {
	ids := v.storeIdleKeys("worker", "", in)
	v.requestAll(ids, earlier)
	return v.timeOf(v.counted(false), in.keys, func() { v.requestAll(ids, op) })
}

// timeWholeKind returns the cost for each key of an operation on all keys. header precedes each value.
func (v *invoices) timeWholeKind(op, header string, in stateInput) time.Duration {
	v.storeIdleKeys("swept", header, in)
	return v.timeOf(v.counted(false), in.keys, func() {
		if got := v.must("plain/busy", op, 1, ""); got != in.keys {
			v.T.Fatalf("%s: got %d keys, want %d", op, got, in.keys)
		}
	})
}

// language is the differences between the services.
type language struct {
	name                         string
	program                      []string
	updateTarget, deadlineTarget float64
}

func goRows(b *testing.B) []row {
	return stateRows(b, language{viaGo, ownCommand(b, "invoices"), 1.3, 0})
}

func nodeRows(b *testing.B) []row {
	return stateRows(b, language{"Node.js", []string{"node", proctest.RepoPath("test/database/state/wide/invoices.js")}, 1.5, 1.9})
}

func pythonRows(b *testing.B) []row {
	path := "PYTHONPATH=" + proctest.RepoPath("state/python") + ":" + os.Getenv("PYTHONPATH")
	program := []string{"env", "PYTHONDONTWRITEBYTECODE=1", path, "/usr/bin/python3", proctest.RepoPath("test/database/state/wide/invoices.py")}
	return stateRows(b, language{"Python", program, 2.1, 2.6})
}

func stateRows(b *testing.B, l language) (rows []row) {
	v := lazily(func() *invoices { return startInvoices(b, l.name, l.program...) })
	small, large := stateInput{size: 1_000, repeats: 300, requests: 100, keys: 200}, stateInput{size: 100_000, repeats: 40, requests: 24, keys: 24}

	// A row of a State with a step has its number. Go has no steps, and sweeps only the keys that have jobs.
	currentHeader, sweptHeader := "v1:", ""
	if l.name == viaGo {
		currentHeader, sweptHeader = "", `j{"jobs":[{"t":"1-0123456789abcdef","name":"count","at":4000000000000}],"receipts":[],"floor":0}`+"\n"
	}
	for _, in := range []stateInput{small, large} {
		add := func(feature string, cost measurement, floorName string, floor measurement, target float64) {
			rows = append(rows, row{feature: feature, via: l.name, input: sizeText(in.size), cost: cost, floorName: floorName, floor: floor, target: target})
		}
		addInService := func(feature string, cost measurement, floorName string, floor measurement, target float64) {
			add(feature, cost, floorName, floor, target)
			rows[len(rows)-1].turns = turnsInService
		}
		inService := func(kind, op string) measurement {
			return func() time.Duration { return v().timeInService(kind, op, in) }
		}
		operations := func(op string) measurement { return func() time.Duration { return v().timeOperations(op, in) } }
		watched := func(n int) measurement { return func() time.Duration { return v().timeWatched(n, in) } }
		firstCalls := func(kind, op string) measurement {
			return func() time.Duration { return v().timeFirstCalls(kind, op, in) }
		}
		secondCalls := func(earlier, op string) measurement {
			return func() time.Duration { return v().timeSecondCalls(earlier, op, in) }
		}
		wholeKind := func(op, header string) measurement {
			return func() time.Duration { return v().timeWholeKind(op, header, in) }
		}
		// The floor waits for the database between its parses, as an update does. They are faster back to back.
		rewrite, write := inService("plain", "rewrite"), inService("plain", "write")
		lessWrite := func(m measurement) measurement { return func() time.Duration { return m() - write() } }
		addUpdate := func(feature, kind string, target float64) {
			update := inService(kind, "update")
			addInService(feature, update, "parse, print and `UPDATE`", rewrite, 0)
			if in == large {
				addInService(feature+", less its `UPDATE`", lessWrite(update), "parse and print", lessWrite(rewrite), target)
			}
		}

		addInService("Get", inService("plain", "get"), "parse", inService("plain", "parse"), 0)
		addUpdate("Update", "plain", l.updateTarget)
		if l.name != viaGo {
			addUpdate("Update with a deadline", "timed", l.deadlineTarget)
			add("Step", firstCalls("stepped", "get"), "a first update", firstCalls("plain", "update"), 0)
		}
		add("List of values", wholeKind("list", currentHeader), "`SELECT` and parse", wholeKind("select", currentHeader), 0)
		add("Sweep", wholeKind("sweep", sweptHeader), "a first update", firstCalls("plain", "update"), 0)
		add("Update with ten watches", watched(watchers), "none", watched(0), 0)
		add("Update with a job", operations("schedule"), "an update", operations("update"), 0)
		add("Update with a limited job", operations("limited"), "a job without a limit", operations("schedule"), 0)
		add("Schedule with a token", secondCalls("update", "later"), "an update", secondCalls("update", "update"), 0)
		add("Cancel", secondCalls("later", "cancel"), "an update", secondCalls("later", "update"), 0)
		add("Update with a message", operations("send"), "an update", operations("update"), 0)
	}
	rows = append(rows, repairRows(v, l.name)...)
	// Messages go last, because their delivery records are removed some seconds later.
	isMessage := func(r row) bool { return r.feature == "Update with a message" }
	isOther := func(r row) bool { return !isMessage(r) }
	return slices.Concat(slices.DeleteFunc(slices.Clone(rows), isMessage), slices.DeleteFunc(rows, isOther))
}
