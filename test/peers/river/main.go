// River serves the counters of `make bench-jobs`, with River's workers in the server's process:
//
//	river TUNING PORT URL [CERT KEY]
//
// A request adds one to a count, and enqueues a job in the same transaction. The job adds one to
// another column of that row.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"
)

// workersMax is the number of workers in River's own benchmark.
const workersMax = 2000

var tunings = map[string]river.QueueConfig{
	// The settings of River's own benchmark.
	"eager": {MaxWorkers: workersMax, FetchCooldown: 2 * time.Millisecond, FetchPollInterval: 20 * time.Millisecond},
	// Fewer and larger fetches, and fewer notifications.
	"batching": {MaxWorkers: workersMax, FetchCooldown: 100 * time.Millisecond, FetchPollInterval: 100 * time.Millisecond},
}

type finish struct{ Key string }

func (finish) Kind() string { return "finish" }

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: river TUNING PORT URL [CERT KEY]")
	}
	log.Fatal(run(context.Background(), tunings[os.Args[1]], "127.0.0.1:"+os.Args[2], os.Args[3], os.Args[4:]))
}

func run(ctx context.Context, queue river.QueueConfig, address, url string, tlsFiles []string) error {
	// With one pool, the requests would wait behind the workers.
	requests, err := pgxpool.New(ctx, url+"&pool_max_conns=16")
	if err != nil {
		return err
	}
	work, err := pgxpool.New(ctx, url+"&pool_max_conns=25")
	if err != nil {
		return err
	}
	client, err := startWorkers(ctx, work, queue)
	if err != nil {
		return err
	}

	http.HandleFunc("POST /counters/{key}", func(w http.ResponseWriter, r *http.Request) {
		err := pgx.BeginFunc(r.Context(), requests, func(tx pgx.Tx) error {
			return countAndEnqueue(r.Context(), client, tx, r.PathValue("key"))
		})
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, time.Now().UnixMicro())
	})
	if len(tlsFiles) == 2 {
		return http.ListenAndServeTLS(address, tlsFiles[0], tlsFiles[1], nil)
	}
	return http.ListenAndServe(address, nil)
}

func countAndEnqueue(ctx context.Context, client *river.Client[pgx.Tx], tx pgx.Tx, key string) error {
	const count = "INSERT INTO counters VALUES ($1, 1, 0) ON CONFLICT (key) DO UPDATE SET count = counters.count + 1"
	if _, err := tx.Exec(ctx, count, key); err != nil {
		return err
	}
	_, err := client.InsertTx(ctx, tx, finish{key}, nil)
	return err
}

func startWorkers(ctx context.Context, pool *pgxpool.Pool, queue river.QueueConfig) (*river.Client[pgx.Tx], error) {
	driver := riverpgxv5.New(pool)
	migrator, err := rivermigrate.New(driver, nil)
	if err != nil {
		return nil, err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return nil, err
	}

	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(ctx context.Context, job *river.Job[finish]) error {
		_, err := pool.Exec(ctx, "UPDATE counters SET done = done + 1 WHERE key = $1", job.Args.Key)
		return err
	}))
	client, err := river.NewClient(driver, &river.Config{
		FetchCooldown: queue.FetchCooldown, // also the minimum time between notifications
		Queues:        map[string]river.QueueConfig{river.QueueDefault: queue},
		Workers:       workers,
	})
	if err != nil {
		return nil, err
	}
	return client, client.Start(ctx)
}
