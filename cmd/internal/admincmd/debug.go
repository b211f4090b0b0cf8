package admincmd

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/output"
	"github.com/berth/berth/cmd/internal/source"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/lookupclient"
)

// reportFiles lists what berth debug fetches from each server.
var reportFiles = []struct{ name, path string }{
	{"settings.json", "/debug/report/settings"},
	{"server.json", "/v1/server"},
	{"metrics.txt", "/metrics"},
	{"goroutine.pprof", "/debug/report/goroutine"},
	{"heap.pprof", "/debug/report/heap"},
	{"cpu.pprof", "/debug/report/cpu"},
}

const reportFileBytesMax = 16 << 20

// debugCmd implements berth debug.
type debugCmd struct {
	httpPorts

	mu      sync.Mutex
	files   map[string][]byte
	missing []string
}

// Debug returns the command berth debug.
func Debug(a *cli.App) *cobra.Command {
	cmd := &debugCmd{httpPorts: httpPorts{App: a}, files: map[string][]byte{}}
	c := cli.NewCommand("debug [FILE]", "Write an archive for a bug report", cobra.MaximumNArgs(1),
		func(ctx context.Context, args []string) error {
			path := "berth-debug-" + time.Now().UTC().Format("20060102T150405Z") + ".zip"
			if len(args) > 0 {
				path = args[0]
			}
			return a.WithClient(func(c *lookupclient.Client) error { return cmd.run(ctx, c, path) })
		})
	c.Long = `Write a ZIP archive with the cluster's status, and each server's version, settings, metrics and
profiles. FILE is berth-debug-TIME.zip by default, and may be - for standard output. With TLS, this
needs the role admin. It needs no leader, and lists what it could not fetch in missing.txt.

The archive has addresses, paths, and the names of servers, members, kinds and callers. It has no
private keys, environment variables, logs or placements.`
	cmd.addFlags(c)
	return c
}

func (cmd *debugCmd) run(ctx context.Context, c *lookupclient.Client, path string) error {
	if path == source.Stdio && cmd.OutIsTerminal() {
		return cli.Usagef("the archive is binary, and standard output is a terminal: redirect it to a file")
	}
	if _, err := os.Lstat(path); err == nil && path != source.Stdio {
		return cli.Usagef("%s already exists: choose another path", path)
	}
	if err := cmd.collect(ctx, c); err != nil {
		return err
	}
	archive, err := zipFiles(cmd.files)
	if err != nil {
		return err
	}
	if path == source.Stdio {
		_, err = cmd.Out.Write(archive)
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(archive)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	result := map[string]any{"file": path, "files": slices.Sorted(maps.Keys(cmd.files))}
	return cmd.Printer.Print(result, func(r *output.Rows) { r.Line("wrote %s, with %d files", path, len(cmd.files)) })
}

// collect fetches all files. It fails if a server rejects the caller, or if nothing arrives.
func (cmd *debugCmd) collect(ctx context.Context, c *lookupclient.Client) error {
	keys, err := cmd.resolve(ctx, c)
	if err != nil {
		return err
	}
	var tasks sync.WaitGroup
	refusals := make([]error, len(cmd.upstreams))
	for i, address := range cmd.upstreams {
		tasks.Go(func() { refusals[i] = cmd.collectServer(ctx, keys, address) })
	}
	status, statusErr := cli.ClusterStatus(ctx, c, cmd.Timeout)
	for _, w := range status.GetKeptWaits() {
		w.ExampleKey = ""
	}
	cmd.add("status.json", []byte(protojson.Format(status)), statusErr)
	tasks.Wait()
	if err := cmp.Or(ctx.Err(), cmp.Or(refusals...)); err != nil {
		return err
	}
	if len(cmd.files) == 0 {
		return statusErr
	}
	cmd.files["version.txt"] = fmt.Appendln(nil, cli.BuildVersion())
	for _, line := range cmd.missing {
		cmd.Note("missing " + line)
		cmd.files["missing.txt"] = fmt.Appendln(cmd.files["missing.txt"], line)
	}
	return nil
}

// collectServer fetches one server's files. It returns an error only if the server rejects the caller.
func (cmd *debugCmd) collectServer(ctx context.Context, keys *mtls.Keys, address string) error {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return keys.Client(ctx, c, address, "http/1.1")
	}
	client := &http.Client{Timeout: cmd.Timeout, Transport: &http.Transport{DialContext: dial}}
	defer client.CloseIdleConnections()
	dir := url.PathEscape(strings.ReplaceAll(address, ":", "_"))
	for _, f := range reportFiles {
		status, body, err := httpGet(ctx, client, "http://"+address+f.path) // dial adds TLS
		if status == http.StatusForbidden {
			return &cli.ExitError{
				Status: cli.ExitNotAllowed,
				Err:    fmt.Errorf("%s: %w", address, err),
				Hint:   "use a certificate with the role admin",
			}
		}
		cmd.add(dir+"/"+f.name, body, err)
		if status == 0 { // each further file would wait as long
			break
		}
	}
	return nil
}

func (cmd *debugCmd) add(name string, content []byte, err error) {
	cmd.mu.Lock()
	defer cmd.mu.Unlock()
	if err != nil {
		cmd.missing = append(cmd.missing, name+": "+err.Error())
	} else {
		cmd.files[name] = content
	}
}

// httpGet returns an error unless the status is 200. The status is zero without a response.
func httpGet(ctx context.Context, client *http.Client, url string) (status int, body []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, nil, errors.Unwrap(err) // without the URL
	}
	defer func() { _ = resp.Body.Close() }()
	body, err = io.ReadAll(http.MaxBytesReader(nil, resp.Body, reportFileBytesMax))
	if resp.StatusCode != http.StatusOK {
		failure := struct{ Message string }{string(bytes.TrimSpace(body))}
		_ = json.Unmarshal(body, &failure) // only the API's errors are JSON
		err = fmt.Errorf("%s: %.300s", resp.Status, failure.Message)
	}
	return resp.StatusCode, body, err
}

func zipFiles(files map[string][]byte) ([]byte, error) {
	var b bytes.Buffer
	archive := zip.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		w, err := archive.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
		if err == nil {
			_, err = w.Write(files[name])
		}
		if err != nil {
			return nil, err
		}
	}
	err := archive.Close()
	return b.Bytes(), err
}
