package procs

import (
	"os/exec"

	"github.com/berth/berth/internal/child"
)

// CombinedOutput is like [exec.Cmd.CombinedOutput], but on Linux the command is killed if the
// calling process dies. It overwrites c.SysProcAttr.
func CombinedOutput(c *exec.Cmd) (out []byte, err error) {
	c.SysProcAttr = child.Attributes()
	done := make(chan struct{})
	OnThread(func() { // the kernel kills the child when its parent thread exits
		defer close(done)
		out, err = c.CombinedOutput()
	})
	<-done
	return out, err
}
