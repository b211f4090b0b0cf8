//go:build system && linux

package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/berth/berth/internal/freeport"
)

// serve and snapshot restore accept and reject the same data directories, as an ordinary user.
func TestDataDir_Parents(t *testing.T) {
	const readOnly = "mount -t tmpfs tmpfs parent; mkdir parent/data; mount -o remount,ro parent; "
	for name, tt := range map[string]struct{ setUp, dir, hint string }{
		"read-only mount": {readOnly + "mount --bind volume parent/data", "parent/data", ""},
		// Like squashfs, procfs rejects fsync of a directory with EINVAL. It needs no loop device.
		"no fsync":               {"mount -t proc proc parent; mount --bind volume parent/fs", "parent/fs", ""},
		"unlistable":             {"mv volume parent/data; chmod 711 parent", "parent/data", ""},
		"unlistable and new":     {"chmod 733 parent", "parent/new/data/", ""},
		"symbolic link":          {"mv volume parent/data; chmod 711 parent; ln -s parent/data link", "link", ""},
		"new without permission": {"chmod 755 parent", "parent/data", "let the user that runs berth write to parent/data"},
		"new on read-only mount": {readOnly + "true", "parent/new", "is mounted, writable and not full"},
	} {
		for _, command := range []string{"serve", "restore"} {
			t.Run(name+"/"+command, func(t *testing.T) {
				t.Parallel()
				dir := publicDir(t)
				writeSnapshot(t, filepath.Join(dir, "saved.berth"), 10)
				ports, err := freeport.Take(3)
				if err != nil {
					t.Fatal(err)
				}
				defer ports.Close()
				berth := fmt.Sprintf("setpriv --reuid %d --regid %[1]d --clear-groups ./berth", nobodyID)
				script := "set -e; umask 22; chmod 644 saved.berth; mkdir parent; mkdir -m 777 volume; " + tt.setUp + "\n"
				if command == "restore" {
					script += fmt.Sprintf("%s snapshot restore saved.berth --name s1 --data-dir %s >&2\n", berth, tt.dir)
				}
				script += fmt.Sprintf("exec %s serve --name s1 --data-dir %s --grpc-addr 127.0.0.1:%d --raft-addr 127.0.0.1:%d --http-addr 127.0.0.1:%d",
					berth, tt.dir, ports.First, ports.First+1, ports.First+2)
				ctx, cancel := context.WithTimeout(t.Context(), scriptTimeout)
				defer cancel()
				var stderr strings.Builder
				c := exec.CommandContext(ctx, "sh", "-c", script)
				c.Dir, c.Stderr = dir, &stderr
				c.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS} // the mounts are private
				stdout, err := c.StdoutPipe()
				if err == nil {
					err = c.Start()
				}
				if err != nil {
					t.Fatal(err)
				}
				line, _ := bufio.NewReader(stdout).ReadString('\n')
				_, _ = c.Process.Signal(os.Kill), c.Wait()
				if strings.HasPrefix(line, "s1 listens") != (tt.hint == "") || !strings.Contains(stderr.String(), tt.hint) {
					t.Errorf("want the hint %q, or a running server if that is empty; got:\n%s%s", tt.hint, line, &stderr)
				}
			})
		}
	}
}
