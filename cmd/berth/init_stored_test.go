package main

import (
	"archive/zip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/berth/berth/cmd/internal/cli"
	"github.com/berth/berth/cmd/internal/setup"
	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/internal/role"
	"github.com/berth/berth/internal/testing/must"
	"github.com/berth/berth/lookupclient/apiv1"
)

// Each release has run "berth init 127.0.0.1 127.0.0.2 127.0.0.3": see package test/stored. Its operator
// must be able to continue in that directory.
func TestInit_FilesOfReleases(t *testing.T) {
	archives, err := filepath.Glob("../../test/stored/testdata/*/init.zip")
	if len(archives) == 0 {
		t.Fatalf("found no files of berth init: %v", err)
	}
	for _, archive := range archives {
		release := filepath.Base(filepath.Dir(archive))
		t.Run(release, func(t *testing.T) {
			files, err := zip.OpenReader(archive)
			must.Succeed(t, err)
			defer func() { _ = files.Close() }()
			newInitDir(t)
			must.Succeed(t, os.CopyFS(".", files))
			relocateContexts(t)
			synctest.Test(t, func(t *testing.T) { continueInitDir(t, release) })
		})
	}
}

// relocateContexts points the context's absolute paths at the working directory.
func relocateContexts(t *testing.T) {
	const path = "config/berth/contexts.yaml"
	certs, err := filepath.Abs("certs")
	must.Succeed(t, err)
	text, err := os.ReadFile(path)
	must.Succeed(t, err)
	text = regexp.MustCompile(`/\S*/certs\b`).ReplaceAllLiteral(text, []byte(certs))
	must.Succeed(t, os.WriteFile(path, text, 0o600))
}

// continueInitDir runs in virtual time, a day after the release has written the files. So their
// certificates never expire.
func continueInitDir(t *testing.T, release string) {
	d := initDir{t}
	admin, err := mtls.ReadCertificate("certs/admin.crt")
	must.Succeed(t, err)
	time.Sleep(time.Until(admin.NotBefore.Add(24 * time.Hour)))

	for _, server := range []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"} {
		d.unpack(server + ".tar")
	}
	roles := map[string]role.Role{"127.0.0.1": role.Server, "admin": role.Admin}
	if release == "0.14.0" { // it has issued a certificate for the backups, and has kept no record of the cluster
		roles["backup"] = role.Backup
	} else {
		d.continueFirstStart()
	}
	for name, want := range roles {
		if got := mtls.FindPrevious("certs", name).Role; got != want {
			t.Errorf("%s: got the role %v, want %v", name, got, want)
		}
	}

	d.berth(0, strings.Fields("init 127.0.0.4"), "joins the running cluster")
	d.wantJoins("127.0.0.4.tar", "127.0.0.3:7421")
	d.berth(0, strings.Fields("context list"), "127.0.0.1:7420,127.0.0.2:7420,127.0.0.3:7420,127.0.0.4:7420")

	d.berth(0, strings.Fields("init 127.0.0.1"), "127.0.0.1.tar", "fresh certificate")
	d.wantJoins("127.0.0.1.tar", `slot: "127.0.0.1"`) // the name that its data directory has

	d.berth(0, strings.Fields("certs admin"))
	if got := mtls.FindPrevious("certs", "admin").Role; got != role.Admin {
		t.Errorf("got the role %v after a renewal, want admin", got)
	}
	d.revoke("127.0.0.3")
	if !mtls.FindPrevious("certs", "127.0.0.3").Revoked {
		t.Error("the release's list has not taken the revocation")
	}
}

// continueFirstStart checks that berth recognizes the archives that may form the cluster, and the record of
// their servers. It then deletes those archives, as the manual says.
func (d initDir) continueFirstStart() {
	d.wantRejected(cli.ExitUsage, []string{"127.0.0.1"}, "may not have started")

	for _, seen := range []struct {
		cluster     string
		wantProblem bool
	}{{"first", false}, {"second", true}} {
		status := &apiv1.StatusResponse{Cluster: seen.cluster, Servers: []*apiv1.ServerInfo{{GrpcAddress: "127.0.0.2:7420"}}}
		if problem, err := setup.CheckCluster("certs/ca.crt", status); err != nil || (problem != "") != seen.wantProblem {
			d.t.Errorf("the %s cluster: got the problem %q, %v, want a problem: %v", seen.cluster, problem, err, seen.wantProblem)
		}
	}
	for _, archive := range []string{"127.0.0.1.tar", "127.0.0.2.tar", "127.0.0.3.tar"} {
		must.Succeed(d.t, os.Remove(archive))
	}
}
