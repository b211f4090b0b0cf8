package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// This file runs the ledger service, which exists for Go in testdata/state, and for Node.js and Python in
// testdata/libraries. Each runtime hosts the kind with its own name, and all share one table in PostgreSQL.
//
// A key's value is a list of lines. POST /ledgers/KEY takes an order, and responds with the value.
//
// With LEDGER=faulty, the service is its own earlier release. That release has one step of migration
// instead of two, and fails each job and message whose line begins with "hard". A job with the line
// "hard, endless job" fails only once, and its later attempts never return.

// ledgerKinds has the runtimes. The last two are Python's.
var ledgerKinds = []string{"go", "node", "threads", "asyncio"}

// order appends a line to a ledger.
type order struct {
	Line string `json:"line"`
	// To is another key of the kind, which then gets the line in a message.
	To string `json:"to"`
	// At is the time of a job that does all this, in Unix milliseconds. If it is zero, the request does.
	At int64 `json:"at"`
}

type ledger struct {
	Lines   []string
	Steps   []int // the steps of migration that have changed the value; Go has none
	Attempt int   // the highest attempt in which a job has succeeded
}

// ledgerRow is a row of the table. docs/internals/jobs.md describes its format.
type ledgerRow struct {
	header struct {
		Jobs     []ledgerEntry
		Receipts []string
		Floor    int64
	}
	schema string // such as v1
	value  ledger
}

// ledgerEntry is a job or a message in a row's header.
type ledgerEntry struct {
	ID, To, Error   string
	Tries, Suspects int
	FailedAt        int64
	Sent            bool
}

// sweepMark is the row berth-sweep-KIND.
type sweepMark struct {
	Version int64
	Value   struct {
		Cluster string
		Sweeper json.Number // empty once the sweep is complete
	}
}

// ledgerSite is a cluster and a database in which ledger services run.
type ledgerSite struct {
	*cluster
	postgres  *postgres
	variables []string // of each service
	libraries map[*version]libraries
}

const (
	ledgerDatabase = "ledgers"
	// shutdownDelay replaces the default of 5s, for which each restart would wait.
	shutdownDelay = "2s"
)

func newLedgerSite(c *cluster) *ledgerSite {
	s := &ledgerSite{cluster: c, postgres: startPostgres(c.t), libraries: map[*version]libraries{}}
	s.variables = append(s.postgres.newDatabase(ledgerDatabase), "BERTH_SERVER="+c.addresses())
	return s
}

func (s *ledgerSite) query(statements string) string {
	return s.postgres.query(ledgerDatabase, statements)
}

// rows returns the rows of all ledgers by their identity.
func (s *ledgerSite) rows() map[string]ledgerRow {
	const query = `SELECT json_object_agg(identity, value) FROM berth_state WHERE identity LIKE '%/%'`
	var columns map[string]string
	must(s.t, json.Unmarshal([]byte(s.query(query)), &columns))
	rows := map[string]ledgerRow{}
	for identity, column := range columns {
		var row ledgerRow
		if rest, hasHeader := strings.CutPrefix(column, "j"); hasHeader {
			var header string
			header, column, _ = strings.Cut(rest, "\n")
			must(s.t, json.Unmarshal([]byte(header), &row.header))
		}
		if schema, value, hasValue := strings.Cut(column, ":"); hasValue {
			row.schema = schema
			must(s.t, json.Unmarshal([]byte(value), &row.value))
		}
		rows[identity] = row
	}
	return rows
}

// marks returns the sweeps' marks by their kind.
func (s *ledgerSite) marks() (marks map[string]sweepMark) {
	const query = `SELECT json_object_agg(replace(identity, 'berth-sweep-', ''), json_build_object('version', version, 'value', value::json))
		FROM berth_state WHERE identity LIKE 'berth-sweep-%'`
	must(s.t, json.Unmarshal([]byte(s.query(query)), &marks))
	return marks
}

// instance is a process of the Go service, or an agent with its service.
type instance struct {
	*process
	name, kind                   string
	listen, peerListen, upstream string
}

func (s *ledgerSite) newInstance(name, kind string) *instance {
	return &instance{name: name, kind: kind, listen: freeAddress(s.t), peerListen: freeAddress(s.t), upstream: freeAddress(s.t)}
}

// run starts instances with a version of berth, and waits until they are members and accept requests.
func (s *ledgerSite) run(v *version, instances ...*instance) {
	for _, i := range instances {
		cmd := s.commandOf(v, i)
		cmd.Env = append(cmd.Env, s.variables...)
		i.process = start(s.t, cmd)
	}
	for _, i := range instances {
		eventually(s.t, "start "+i.name, func() error {
			if !bytes.Contains(s.call(v, "member", "list", "--kind", i.kind), []byte(i.peerListen)) {
				return fmt.Errorf("it has not joined:\n%s", i.logTail())
			}
			response, err := s.http.Get("http://" + i.listen)
			if err != nil {
				return err
			}
			return response.Body.Close()
		})
	}
}

func (s *ledgerSite) commandOf(v *version, i *instance) *exec.Cmd {
	if i.kind == "go" {
		return s.command(v.statePrograms(), "ledger", i.listen, i.peerListen, shutdownDelay)
	}
	if _, isInstalled := s.libraries[v]; !isInstalled {
		s.libraries[v] = installLibraries(s.t, v)
	}
	service := []string{python, filepath.Join(s.libraries[v].dir, "ledger.py")}
	if i.kind == "node" {
		service = []string{"node", filepath.Join(s.libraries[v].dir, "ledger.js")}
	}
	agent := []string{
		"agent", "--name", i.name, "--listen", i.listen, "--peer-listen", i.peerListen, "--upstream", i.upstream,
		"--route", i.kind + "=/ledgers/{key}", "--shutdown-delay", shutdownDelay, "--",
	}
	_, port, _ := strings.Cut(i.upstream, ":")
	return s.command(v.berth(), slices.Concat(agent, service, []string{i.kind, port})...)
}

// runEachKind starts one instance of each runtime.
func (s *ledgerSite) runEachKind(v *version) (instances []*instance) {
	for _, kind := range ledgerKinds {
		instances = append(instances, s.newInstance(kind, kind))
	}
	s.run(v, instances...)
	return instances
}

// shutDown stops the instance gracefully.
func (i *instance) shutDown() {
	if status := i.stop(syscall.SIGTERM); status != 0 {
		i.t.Fatalf("%s exited with status %d\n%s", i.name, status, i.logTail())
	}
}

// order sends an order for a key to an instance.
func (s *ledgerSite) order(i *instance, key string, o order) error {
	body, err := json.Marshal(o)
	if err != nil {
		return err
	}
	response, err := s.http.Post("http://"+i.listen+"/ledgers/"+key, "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err = io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return fmt.Errorf("order %q for %s/%s at %s: %s: %s (%v)", o.Line, i.kind, key, i.name, response.Status, body, err)
	}
	return nil
}
