package runner

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/jepsen-lite/internal/agentload"
	"github.com/berth/berth/jepsen-lite/internal/history"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// agentListen is where an agent or the gateway serves the clients on its own host.
const agentListen = "127.0.0.1:8080"

// agentScenario returns a scenario with agents. Its faults of a member hit an agent that owns a counter.
func agentScenario(hooks bool) Scenario {
	s := Scenario{
		Name: "agents", About: "agents behind a gateway are partitioned, paused, killed and restarted, and their service crashes",
		Servers: 3, agents: []string{"agent1", "agent2", "agent3"}, hooks: hooks, Faults: []nemesis.Fault{
			fault(agentload.Crash, nemesis.Member, 1000*ms, 1500*ms),
			fault(nemesis.Restart, nemesis.Member, 100*ms, 1000*ms),
			fault(nemesis.Kill, nemesis.Member, 100*ms, 1000*ms),
			fault(nemesis.Pause, nemesis.Member, pastLeases, 4000*ms),
			fault(nemesis.Cut, nemesis.Member, pastLeases, 4000*ms),
			fault(nemesis.Cut, nemesis.Leader, 800*ms, pastLeases),
		},
	}
	if hooks {
		s.Name, s.About = "agent-hooks", "like agents, with hooks: keys also move, and a deactivate hook fails"
		s.Faults = append(s.Faults, fault(agentload.FailHook, nemesis.Member, 1000*ms, 1500*ms))
	}
	return s
}

func (s *Scenario) hasAgents() bool { return len(s.agents) > 0 }

// planAgentFaults returns rounds of faults that begin with a crash of the service. After another death
// the leader would delay the takeover (T6), which would hide a declaration that came too early.
func (c *Config) planAgentFaults() []nemesis.Step {
	steps := nemesis.PlanRounds(c.Scenario.Faults, c.Seed, c.Duration)
	if i := slices.IndexFunc(steps, func(s nemesis.Step) bool { return s.Kind == agentload.Crash }); i > 0 {
		steps[0], steps[i] = steps[i], steps[0]
		steps[0].At, steps[i].At = steps[i].At, steps[0].At
	}
	return steps
}

// addAgents configures the scenario's agents, and a gateway on the clients' host.
func (k *cluster) addAgents(servers []string) error {
	c := k.config
	if !c.Scenario.hasAgents() {
		return nil
	}
	for _, name := range c.Scenario.agents {
		w, err := k.addAgent(name, k.site(name), role.Member, servers)
		if err != nil {
			return err
		}
		if err := w.Site.Do(dropKillCapability); err != nil { // see agentload.Crash
			return &UnavailableError{fmt.Errorf("drop CAP_KILL for %s: %w", name, err)}
		}
		w.Args = append(w.Args, "--name", name, "--upstream", agentload.Upstream,
			"--peer-listen", net.JoinHostPort(w.Site.Address(), "8081"),
			"--idle-timeout", "0", "--stop-timeout", "2s")
		if c.Scenario.hooks {
			w.Args = append(w.Args, "--hooks", agentload.Hooks)
		}
		service := agentload.Config{
			Name: name, Hooks: c.Scenario.hooks,
			Resource: k.resourceSocket, Dir: filepath.Dir(w.Log), Start: k.start,
		}
		w.Args = slices.Concat(w.Args, []string{"--", c.Binary}, c.Command, []string{"service", service.Arg()})
	}
	_, err := k.addAgent("gateway", k.site(nemesis.ClientsHost), role.Client, servers)
	return err
}

// addAgent configures a process with the flags that agents and gateways share.
func (k *cluster) addAgent(name string, site procs.Site, r role.Role, servers []string) (*worker, error) {
	dir, err := k.dir.Member(name)
	if err != nil {
		return nil, err
	}
	security, err := k.certs.args(name, mtls.Profile{Role: r})
	if err != nil {
		return nil, err
	}
	args := []string{k.config.Binary, "agent", "--context", "none", "--server", strings.Join(servers, ","),
		"--route", agentload.Route, "--listen", agentListen, "--shutdown-delay", "100ms"}
	w := &worker{kind: "agent", Process: &procs.Process{Config: procs.Config{
		Name: name, Args: append(args, security...), Log: filepath.Join(dir, "stdout.log"), Site: site,
	}}}
	k.agents = append(k.agents, w)
	return w, nil
}

// runPhasesWithAgents is runPhases with the clients of the agents, if the scenario has any.
func (r *run) runPhasesWithAgents(ctx context.Context) (err error) {
	s := &r.config.Scenario
	if !s.hasAgents() {
		return r.runPhases(ctx)
	}
	client, err := r.client(r.currentServers()[0])
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	var group errgroup.Group
	defer func() {
		stop()
		err = errors.Join(group.Wait(), err, client.Close())
	}()
	group.Go(func() error { return r.agentClients.Run(running, r.site(nemesis.ClientsHost).Dial, agentListen) })
	if s.hooks {
		group.Go(func() error {
			agentload.Move(running, rand.New(rand.NewPCG(r.config.Seed, 11)), client, s.agents)
			return nil
		})
	}
	if err := r.awaitAgents(ctx, "at the start"); err != nil {
		return err
	}
	return r.runPhases(ctx)
}

// awaitAgents waits until all agents have joined, and the gateway has then served each counter. It
// starts the time limit of the checker "recovery".
func (r *run) awaitAgents(ctx context.Context, when string) error {
	r.rec.Record(history.Event{Recovery: &history.Recovery{After: "the wait " + when + " began", Identities: agentload.Identities()}})
	if err := r.awaitReady(ctx, healTimeout, when+" the servers and agents were not ready"); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, history.RecoveryLimit)
	defer cancel()
	begin := time.Now()
	if !r.await(waiting, func() bool { return r.agentClients.ServedSince(begin) }) && ctx.Err() == nil {
		return timingError{fmt.Errorf("%s the gateway did not serve every counter within %v", when, history.RecoveryLimit)}
	}
	return ctx.Err()
}

// agentWorld is a cluster whose only member, for the nemesis, is one agent.
type agentWorld struct {
	*cluster
	agent string
}

func (w agentWorld) Members() []string { return []string{w.agent} }

// beginFault is [nemesis.Begin] with the faults of agents.
func (r *run) beginFault(ctx context.Context, s nemesis.Step) (*nemesis.Begun, error) {
	if !r.config.Scenario.hasAgents() || s.Target != nemesis.Member {
		return nemesis.Begin(ctx, r.faultWorld(), s)
	}
	agent := r.agentClients.Owner(s.Draw)
	switch s.Kind {
	case agentload.Crash, agentload.FailHook:
		return r.injectIntoService(ctx, agent, string(s.Kind)), nil
	case nemesis.Pause:
		if b := r.injectIntoService(ctx, agent, agentload.AgentPaused); b.Undone {
			return b, nil
		}
	}
	return nemesis.Begin(ctx, agentWorld{r.cluster, agent}, s)
}

// injectIntoService injects a fault that the agent ends, by restarting its service.
func (r *run) injectIntoService(ctx context.Context, agent, fault string) *nemesis.Begun {
	b := &nemesis.Begun{Targets: []string{agent}, End: func(context.Context) error { return nil }}
	if err := agentload.Inject(ctx, r.site(agent).Dial, fault); err != nil {
		b.Detail, b.Undone = err.Error(), true
	}
	return b
}
