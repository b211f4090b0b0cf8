package workload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/lookupclient"
)

// ClientProcessConfig configures a client process. Its clients behave like those of [Clients], and share
// their identities with one of them (see [ClientsConfig.Common]).
type ClientProcessConfig struct {
	Name    string   // of the process, in the history
	Servers []string // gRPC addresses
	TLS     lookupclient.TLSFiles
	// Members lists the members to which identities are moved.
	Members []string
	// Kind is the kind of the identities.
	Kind string
	// Every is the mean time that a client sleeps between two operations.
	Every time.Duration
	// Seed determines the clients' random choices.
	Seed uint64
	// Dir and Start are as in [MemberConfig].
	Dir   string
	Start int64
}

// workersPerProcess is the number of clients in a client process.
const workersPerProcess = 2

// RunClientProcess runs a client process, with its clients and one watcher, until ctx is done. It calls
// ready when they start. If its history cannot be written, it returns an error immediately.
func RunClientProcess(ctx context.Context, c ClientProcessConfig, ready func()) (err error) {
	file, err := NewFile(c.Dir, c.Name, c.Start)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	client, err := lookupclient.Open(lookupclient.Config{Servers: c.Servers, TLS: c.TLS, GiveUpAfter: giveUpAfter})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close()) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := NewClients(ClientsConfig{Members: c.Members, Kind: c.Kind, Every: c.Every, Seed: c.Seed, Recorder: file.Recorder})
	ready()
	var group sync.WaitGroup
	for i := range workersPerProcess {
		// Use new client names after each restart, because operations from before it may still be
		// in progress.
		a := w.newWorker(fmt.Sprintf("%s.%d.%d", c.Name, file.Life, i+1), seedStride*file.Life+i).connect(client, "")
		a.pool = sharedPool{history.Clock(c.Start)}
		group.Go(func() { a.run(ctx) })
	}
	x := w.newWatcher(client, lookupclient.WatchConfig{Kind: c.Kind})
	x.Random = w.random(seedStride*file.Life + workersPerProcess)
	group.Go(func() { x.Run(ctx) })
	group.Go(func() {
		select {
		case <-file.Failed():
			cancel()
		case <-ctx.Done():
		}
	})
	group.Wait()
	return nil
}
