package faultcmd

import (
	"errors"
	"os"
	"runtime"
	"slices"

	"github.com/berth/berth/cmd/internal/localcluster"
	"github.com/berth/berth/jepsen-lite/lossyfs"
	"github.com/berth/berth/jepsen-lite/nemesis"
	"github.com/berth/berth/jepsen-lite/runner"
	"github.com/berth/berth/jepsen-lite/switchnet"
)

// needsNamespaces reports whether a run of the scenario creates networks or mounts.
func (f *runCmd) needsNamespaces(s runner.Scenario) bool {
	return f.configFor(s).Tier == 3 || slices.ContainsFunc(s.Faults, nemesis.Fault.Disk)
}

// explainUnavailable returns why a scenario cannot be run. If privileges may help, it adds the command
// to try next.
func (f *runCmd) explainUnavailable(c runner.Config, cause error) string {
	lacksNamespace := errors.As(cause, new(*switchnet.UnavailableError)) || errors.Is(cause, lossyfs.ErrUnavailable)
	program, err := os.Executable() // sudo has its own PATH
	if !lacksNamespace || runtime.GOOS != "linux" || err != nil {
		return cause.Error()
	}
	command := localcluster.Command(append([]string{"sudo", program}, f.arguments(c)...))
	return cause.Error() + "; next, on the host or in a privileged container: " + command
}
