// Package setup writes the files of berth init into the working directory: a certificate authority
// (CA) and an archive for each server.
//
// The server certificates in [CertsDir] are the only record of the cluster. If there are none, the
// hosts form a new cluster. Otherwise they join it.
package setup

import (
	"fmt"
	"slices"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/raftnode"
)

const (
	// CertsDir is the directory of the CA. It is the default of berth certs.
	CertsDir = "certs"
	// adminName and backupName name the certificates of the operator and of the backup job.
	adminName, backupName = "admin", "backup"

	grpcPort, raftPort, httpPort = "7420", "7421", "7422"
)

// Plan is what one run of berth init does.
type Plan struct {
	// Existing are the servers that already have a certificate. Added are those that get one.
	Existing, Added []Server
}

// NewPlan checks the hosts and names their servers. It writes nothing.
func NewPlan(arguments []string) (*Plan, error) {
	hosts, err := parseHosts(arguments)
	if err != nil {
		return nil, err
	}
	existing, known, err := findServers()
	if err != nil {
		return nil, err
	}
	// Skipping such a host would be a guess: the command may repeat a first run to correct another host.
	if i := slices.IndexFunc(hosts, func(host string) bool { return slices.Contains(known, host) }); i >= 0 {
		return nil, &cli.ExitError{
			Status: cli.ExitUsage,
			Err:    fmt.Errorf("%s already has a certificate for %s, so nothing was written", CertsDir, hosts[i]),
			Hint: "to add servers to the running cluster, name only the new hosts; to renew a certificate, run berth certs NAME; " +
				"to start over, run berth init in an empty directory",
		}
	}
	if len(hosts) > raftnode.ServersMax {
		return nil, cli.Usagef("got %d hosts, but at most %d are allowed; most clusters have 3 or 5", len(hosts), raftnode.ServersMax)
	}
	added, err := nameServers(hosts)
	if err != nil {
		return nil, err
	}
	return &Plan{Existing: existing, Added: added}, nil
}

// IsNewCluster reports whether the added servers form a cluster, instead of joining one.
func (p *Plan) IsNewCluster() bool { return len(p.Existing) == 0 }

// all returns the cluster's servers, once the added ones have joined.
func (p *Plan) all() []Server { return slices.Concat(p.Existing, p.Added) }

// StartCommands returns the shell commands that start the added servers.
func (p *Plan) StartCommands() (commands []string) {
	for _, s := range p.Added {
		commands = append(commands,
			fmt.Sprintf("ssh %s sudo tar -xf - -C / <%s", s.Host, s.Archive()),
			fmt.Sprintf("ssh %s sudo systemctl enable --now berth berth-backup.timer", s.Host))
	}
	if len(p.Existing) == 1 {
		// With "expect: 1", that server would form a second cluster if it lost its disk.
		commands = append(commands, fmt.Sprintf("ssh %s sudo sed -i /expect:/d %s", p.Existing[0].Host, settingsPath))
	}
	return commands
}

// CheckCommands returns the commands that wait until the added servers work. status is berth status
// with the cluster's context.
func (p *Plan) CheckCommands(status string) (commands []string) {
	if p.IsNewCluster() {
		return []string{status}
	}
	for _, address := range addresses(p.Added, grpcPort) { // the others are healthy without it
		commands = append(commands, status+" --server "+address)
	}
	return commands
}
