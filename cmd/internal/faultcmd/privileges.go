package faultcmd

import (
	"os"
	"runtime"
	"slices"

	"github.com/berth/berth/cmd/internal/localcluster"
	jepsenlite "github.com/berth/berth/jepsen-lite"
)

// needsNamespaces reports whether a run of the scenario creates networks or mounts.
func (f *runCmd) needsNamespaces(s jepsenlite.Scenario) bool {
	return f.configFor(s).Tier == 3 || slices.ContainsFunc(s.Faults, jepsenlite.Fault.Disk)
}

// explainUnavailable returns why a scenario cannot be run. If privileges may help, it adds the command
// to try next.
func (f *runCmd) explainUnavailable(c jepsenlite.Config, cause error) string {
	program, err := os.Executable() // sudo has its own PATH
	if !jepsenlite.LacksNamespace(cause) || runtime.GOOS != "linux" || err != nil {
		return cause.Error()
	}
	command := localcluster.Command(append([]string{"sudo", program}, f.arguments(c)...))
	return cause.Error() + "; next, on the host or in a privileged container: " + command
}
