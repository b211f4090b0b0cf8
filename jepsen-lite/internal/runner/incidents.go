package runner

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"path/filepath"
	"time"

	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/incident"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/lookupclient"
)

// jobsFlag makes a member process host the jobs of an incident.
const jobsFlag = "--jobs"

// incidentMin leaves time for about four deaths of a member, each followed by new placements.
// incidentMax keeps the restarts of a member within the limit of its history files.
const incidentMin, incidentMax = 12 * time.Second, 5 * time.Minute

// incidentScenario returns the scenario that stages one kind of incident.
func incidentScenario(kind incident.Kind, about string) Scenario {
	return Scenario{Name: string(kind), About: about + "; every identity must be served again within 15 s", Servers: 3, Incident: kind}
}

// incident returns the run's incident.
func (c *Config) incident() incident.Incident {
	length := min(max(c.Duration, incidentMin), incidentMax)
	x := incident.Draw(rand.New(rand.NewPCG(c.Seed, 10)), c.Scenario.Incident, length, memberTTL, c.Members)
	x.Reminders = true
	return x
}

// jobsPath returns the path of the socket of the jobs' database.
func (r *run) jobsPath() string { return filepath.Join(r.socketDir, "jobs") }

// jobArgs returns the arguments that make a member process host jobs.
func (r *run) jobArgs() []string {
	if r.config.Scenario.Incident == "" {
		return nil
	}
	return []string{jobsFlag, r.jobsPath()}
}

// openStage starts the database of the jobs, if the scenario has an incident.
func (r *run) openStage(members []string) (stop func() error, err error) {
	if r.config.Scenario.Incident == "" {
		return func() error { return nil }, nil
	}
	r.stage = incident.NewStage(r.config.incident(), r.config.Seed, members, r.rec)
	return r.stage.Listen(r.jobsPath())
}

// runIncident stages the scenario's incident, as the only fault of the run.
func (r *run) runIncident(ctx context.Context) error {
	dial := r.dial(nemesis.ClientsHost)
	config := lookupclient.Config{
		TLS:  r.certs.own,
		Dial: func(ctx context.Context, address string) (net.Conn, error) { return dial(ctx, "tcp", address) },
	}
	for _, s := range r.currentServers() {
		config.Servers = append(config.Servers, s.grpc)
	}
	client, err := lookupclient.Open(config)
	if err != nil {
		return err
	}
	x, began := r.config.incident(), time.Now()
	r.config.Note("%6.2fs %v", r.elapsed().Seconds(), x)
	record := func(ends bool) {
		r.rec.Record(history.Event{Fault: &history.Fault{
			Fault: 1, Name: string(x.Kind), Kind: string(x.Kind), Targets: r.Members(), Detail: x.String(), Ends: ends,
		}})
	}
	record(false)
	err = r.stage.Run(ctx, client, r.cluster)
	record(true)
	r.report.Steps = []nemesis.Step{{Fault: nemesis.Fault{Kind: nemesis.Kind(x.Kind)}, Lasts: time.Since(began)}}
	return errors.Join(err, client.Close())
}
