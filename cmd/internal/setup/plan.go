// Package setup writes the files of berth init into the working directory: a certificate authority
// (CA) and an archive for each server.
//
// The server certificates in [CertsDir] are the only record of the cluster. If CertsDir has no server
// certificate, the given hosts form a new cluster. Otherwise the hosts join the existing cluster.
package setup

import (
	"fmt"
	"slices"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/raftnode"
)

const (
	// CertsDir is the directory of the CA. berth certs uses the same directory by default.
	CertsDir = "certs"
	// adminName and backupName name the certificates of the operator and of the backup job.
	adminName, backupName = "admin", "backup"

	grpcPort, raftPort, httpPort = "7420", "7421", "7422"
)

// Plan is what one run of berth init does.
type Plan struct {
	// Existing are the servers that already have a certificate. Added are the servers that this run sets up.
	Existing, Added []Server
}

// NewPlan validates the hosts in arguments, and chooses a name for the server on each. It writes no file.
func NewPlan(arguments []string) (*Plan, error) {
	hosts, err := parseHosts(arguments)
	if err != nil {
		return nil, err
	}
	existing, known, err := findServers()
	if err != nil {
		return nil, err
	}
	// A host that already has a certificate is an error. The user may be repeating the first run to correct a
	// mistyped host. If the known hosts were skipped, the corrected host would join a cluster that still
	// expects the mistyped one.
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
		// The cluster's only server has "expect: 1" in its settings. If that stayed and the server lost its
		// disk, the server would form a second cluster by itself instead of joining the others.
		commands = append(commands, fmt.Sprintf("ssh %s sudo sed -i /expect:/d %s", p.Existing[0].Host, settingsPath))
	}
	return commands
}

// CheckCommands returns the shell commands that wait until the added servers work. status is the command line
// of berth status for the cluster's context.
func (p *Plan) CheckCommands(status string) (commands []string) {
	if p.IsNewCluster() {
		return []string{status}
	}
	// The existing servers report a healthy cluster before a new server has joined, so ask each new server.
	for _, address := range addresses(p.Added, grpcPort) {
		commands = append(commands, status+" --server "+address)
	}
	return commands
}
