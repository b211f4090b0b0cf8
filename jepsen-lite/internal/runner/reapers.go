package runner

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/berth/berth/internal/runrecord"
	"github.com/berth/berth/jepsen-lite/internal/nemesis"
	"github.com/berth/berth/jepsen-lite/internal/procs"
)

// runDirFlag makes a member process keep a run record.
const runDirFlag = "--run-dir"

// addReapers gives each member a run directory below tmp, and a reaper. The reapers use the clients'
// network, so that a wrong declaration of a partitioned member would reach the leader.
func (k *cluster) addReapers(tmp string) error {
	if !k.config.Scenario.Reapers {
		return nil
	}
	if _, err := runrecord.Open(tmp, nil); err != nil {
		k.config.Note("running without reapers: %s: %v", tmp, err)
		return nil
	}
	for _, m := range k.members {
		name := m.Name + "-reaper"
		dir := filepath.Join(tmp, name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		serversAndTLS := m.Args[slices.Index(m.Args, "--servers")+1:]
		k.reapers = append(k.reapers, &worker{kind: "reaper", mustExitCleanly: true, Process: &procs.Process{Config: procs.Config{
			Name: name, Args: append([]string{k.config.Binary, "member", "reap", dir, "--context", "none", "--server"}, serversAndTLS...),
			Log: filepath.Join(filepath.Dir(m.Log), "reaper.log"), Site: k.site(nemesis.ClientsHost),
		}}})
		m.Args = append(m.Args, runDirFlag, dir)
	}
	return nil
}
