// Command faultwriter fills one cell of the table of database faults (../faults_test.go). It writes
// through package sqlstate at a steady rate. It also builds against the last release.
//
// It prints a line when it is ready, begins when its standard input ends, and prints a result as JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

const (
	writeTimeout = 10 * time.Second // the default of State.WriteTimeout
	keys         = 64               // so many that no write waits for the row of another

	// A low rate keeps the table cheap. To resemble a busy service, the pool has used busyConnections
	// fillLead before the fault, and as many writes begin together after it.
	busyConnections = 4
	fillLead        = 400 * time.Millisecond
)

var (
	driver         = flag.String("driver", "", "pgxpool, wrapper, pgx, pq or mysql")
	socket         = flag.String("socket", "", "the path of the server's socket")
	schema         = flag.String("schema", "", "the schema, which also names the connections")
	limit          = flag.Int("limit", 0, "the pool's limit, or 0 for none")
	connectTimeout = flag.Int("connect-timeout", 0, "in seconds, or 0 for none")
	optionsJSON    = flag.String("options", "{}", "sqlstate.Options as JSON")
	isChecked      = flag.Bool("checked", false, "also run sqlstate.HealthCheck")
	networkFault   = flag.String("network", "", "the network's fault: silent, closed, first-host or none")
	warmUp         = flag.Duration("warm-up", 0, "how long to write before the fault")
	outage         = flag.Duration("outage", 0, "how long the fault lasts")
	duration       = flag.Duration("duration", 0, "how long to write after the fault has begun")
	interval       = flag.Duration("interval", time.Second, "the time between two writes")
)

// write has times since the beginning of the fault.
type write struct {
	begin, end time.Duration
	err        error
}

type result struct {
	// Resumed is when the first write succeeded that began after all failed ones. Zero means never.
	Resumed        time.Duration
	Failed, Opened int
	Checks         checkResult
}

type checkResult struct {
	FailedInARow int           // the most
	LastFailure  time.Duration // when that check ended
}

func main() {
	flag.Parse()
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	network := &network{}
	state, err := open(ctx, network)
	if err != nil {
		return err
	}
	state.useFunctions()
	for key := range keys {
		if _, err := state.Claim(ctx, identity(key), 1); err != nil {
			return err
		}
	}
	state.fill()
	fmt.Println("ready")
	awaitStart(state)
	time.AfterFunc(*warmUp-fillLead, state.fill)
	time.AfterFunc(*warmUp, network.fail)
	var checks checkResult
	var checking sync.WaitGroup
	if *isChecked {
		own, err := openDB(network)
		if err != nil {
			return err
		}
		checking.Go(func() { checks = runHealthChecks(ctx, state.db, own) })
	}
	r := summarize(writeSteadily(ctx, state.State))
	checking.Wait()
	r.Checks = checks
	r.Opened = int(network.opened.Load())
	return json.NewEncoder(os.Stdout).Encode(r)
}

// awaitStart keeps the connections from expiring until the standard input ends.
func awaitStart(s *store) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(io.Discard, os.Stdin)
	}()
	for {
		select {
		case <-ended:
			return
		case <-time.After(2 * time.Second):
			s.fill()
		}
	}
}

func identity(n int) placement.Identity {
	return placement.Identity{Kind: "counter", Key: strconv.Itoa(n % keys)}
}

// schedule returns the writes in order. None races with the beginning of the fault.
func schedule() (writes []write) {
	for begin := *interval/2 - *warmUp; begin < *duration; begin += *interval {
		count := 1
		if isFirstOfFault := begin > 0 && begin < *interval; isFirstOfFault {
			count = busyConnections
		}
		for range count {
			writes = append(writes, write{begin: begin})
		}
	}
	return writes
}

// writeSteadily begins each write on time, whether or not the earlier ones have ended.
func writeSteadily(ctx context.Context, state *lookupclient.State[int]) []write {
	faultAt := time.Now().Add(*warmUp)
	writes := schedule()
	var writers sync.WaitGroup
	for i := range writes {
		w := &writes[i]
		time.Sleep(time.Until(faultAt.Add(w.begin)))
		writers.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, writeTimeout)
			defer cancel()
			w.err = state.Write(ctx, identity(i), 1, i+1)
			w.end = time.Since(faultAt)
		})
	}
	writers.Wait()
	return writes
}

func summarize(writes []write) (r result) {
	for _, w := range writes {
		switch {
		case w.err != nil:
			r.Failed++
			r.Resumed = 0
		case w.begin < 0:
		case r.Resumed == 0 || w.end < r.Resumed:
			r.Resumed = w.end
		}
	}
	return r
}
