//go:build linux

package deploytest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// scratchVariable tells the process in the namespaces where its parent has put the files.
const scratchVariable = "DEPLOYTEST_SCRATCH"

// renderingTests need only helm. With -short they run alone, without release files or namespaces.
const renderingTests = "^TestChart_(InvalidValues|Render|VersionLabel|JobLabel|AllowedHosts|RevocationsBesideCA|MetricsRole|OldDefaults|UpgradeWithdrawsBootstrap)$"

// patience bounds every wait. It is long, so that a loaded machine does not fail a test.
var patience = 5 * time.Minute

var (
	repository string // root of the source tree
	scratch    string // holds dist/, crds/ and the wallet example

	prebuilt = flag.String("dist", "", "test the files in this directory instead of building them")
	vmDir    = flag.String("vm", "", "run TestKubelet in the machine that testdata/vm/build has written to this directory")
)

// crdFiles names the definitions of the custom resources that the chart can create, by Go module.
var crdFiles = map[string]string{
	"github.com/cert-manager/cert-manager@v1.21.3":               "deploy/crds/cert-manager.io_certificates.yaml",
	"github.com/prometheus-operator/prometheus-operator@v0.85.0": "example/prometheus-operator-crd/monitoring.coreos.com_servicemonitors.yaml",
}

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	if repository, err = filepath.Abs("../../.."); err != nil {
		log.Fatal(err)
	}
	if testing.Short() {
		if err := flag.Set("test.run", renderingTests); err != nil {
			log.Fatal(err)
		}
		os.Exit(m.Run())
	}
	scratch = os.Getenv(scratchVariable)
	if scratch != "" {
		os.Exit(m.Run())
	}
	if err := runIsolated(); err != nil {
		log.Fatal(err)
	}
}

// runIsolated does what needs the network, and then runs the tests in new namespaces.
func runIsolated() (err error) {
	if os.Geteuid() != 0 {
		return errors.New("these tests must run as root: they create namespaces and mounts")
	}
	if scratch, err = os.MkdirTemp("", "deploytest-"); err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	if *prebuilt != "" {
		err = os.CopyFS(filepath.Join(scratch, "dist"), os.DirFS(*prebuilt))
	} else {
		_, err = output(distCommand(repository, filepath.Join(scratch, "dist")))
	}
	if err = errors.Join(err, downloadCRDs(filepath.Join(scratch, "crds")), buildWallet()); err != nil {
		return err
	}
	cmd := exec.Command("unshare", append([]string{"--net", "--mount", "--pid", "--kill-child", "--mount-proc",
		"sh", "-ec", `ip link set lo up; mount -t tmpfs tmpfs /run; "$@"`, "sh"}, os.Args...)...)
	cmd.Env = append(os.Environ(), scratchVariable+"="+scratch, "TMPDIR="+scratch)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}

func distCommand(source, out string) *exec.Cmd {
	return exec.Command("go", "run", "../dist", "-repository", source, "-out", out, "-targets", "linux/"+runtime.GOARCH)
}

func downloadCRDs(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	for module, path := range crdFiles {
		cmd := exec.Command("go", "mod", "download", "-json", module)
		cmd.Dir = dir // outside any module
		out, err := output(cmd)
		var downloaded struct{ Dir string }
		if err == nil {
			err = json.Unmarshal([]byte(out), &downloaded)
		}
		if err == nil {
			err = os.Symlink(filepath.Join(downloaded.Dir, path), filepath.Join(dir, filepath.Base(path)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// output runs a command and returns its standard output. The error includes all output.
func output(cmd *exec.Cmd) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s: %w\n%s%s", cmd, err, &stdout, &stderr)
	}
	return stdout.String(), nil
}

// must is like output, but fails the test on an error.
func must(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := output(cmd)
	check(t, err)
	return out
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantText(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("%q is not in:\n%s", text, got)
		}
	}
}

// eventually waits until f returns nil.
func eventually(t *testing.T, f func() error) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(500 * time.Millisecond) {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("after %v: %v", patience, err)
		}
	}
}

// background starts a command that runs until the test ends. If the test fails, it logs the end of
// the command's output.
func background(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("%s:\n%s", filepath.Base(cmd.Path), tail(out.String()))
		}
	})
}

func tail(text string) string { return text[max(0, len(text)-3000):] }

// sleep waits for d. It returns false if ctx is canceled first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// distFile returns the path of the one release file that matches a pattern.
func distFile(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(scratch, "dist", pattern))
	if err != nil || len(found) != 1 {
		t.Fatalf("%s matches %v: %v", pattern, found, err)
	}
	return found[0]
}

func headCommit(t *testing.T) string {
	return strings.TrimSpace(must(t, exec.Command("git", "-C", repository, "rev-parse", "HEAD")))
}

// buildService builds testdata/service, and returns its path. It is named node, because it stands in
// for the manual's node server.mjs.
func buildService(t *testing.T) string {
	path := filepath.Join(t.TempDir(), "node")
	build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", path, "./testdata/service")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false")
	must(t, build)
	return path
}
