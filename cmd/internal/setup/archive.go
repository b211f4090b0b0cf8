package setup

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/internal/mtls"
	"github.com/berth/berth/raftnode"
)

// These paths and this user must match the systemd units in deploy/debian.
const (
	configDir          = "/etc/berth/"
	settingsFile       = "berth.yaml"
	backupSettingsFile = "berth-backup"
	dataDir            = "/var/lib/berth"
	firstStartPath     = dataDir + "/" + raftnode.FirstStartFile
	serviceUser        = "berth"
)

// archive returns the tar file of server s, which is meant to be unpacked in /. certs is the directory that
// contains the server's certificates. The archive has no entries for directories, because tar would apply
// their owner and mode to directories that already exist, such as /etc.
func (p *Plan) archive(s Server, certs string) ([]byte, error) {
	files := []file{
		{path: configDir + settingsFile, mode: 0o644, content: p.settings(s)},
		{path: "/etc/default/" + backupSettingsFile, mode: 0o644, content: p.backupSettings(s)},
	}
	for _, name := range []string{mtls.AuthorityCert, mtls.AuthorityCRL, s.Name + ".crt", s.Name + ".key"} {
		content, err := os.ReadFile(filepath.Join(certs, name))
		if err != nil {
			return nil, err
		}
		files = append(files, file{path: configDir + name, mode: 0o644, content: content})
	}
	if !s.IsKnown() {
		files = append(files, file{path: firstStartPath, mode: 0o644, content: p.firstStart()})
	}

	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range files {
		header := &tar.Header{
			Name: strings.TrimPrefix(f.path, "/"), Size: int64(len(f.content)), ModTime: time.Now().Truncate(time.Second),
			Mode: int64(f.mode), Uname: "root", Gname: "root",
		}
		if filepath.Ext(f.path) == ".key" {
			// Only the service may read a key. tar looks up the user's name on the server. If that user does
			// not exist, tar uses the header's user ID, which is 0, so the key then belongs to root.
			header.Uname, header.Mode = serviceUser, 0o600
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}

// readArchive returns the content of the file at path in the server's existing archive, or nil if there is none.
func readArchive(s Server, path string) []byte {
	archive, err := os.Open(s.Archive())
	if err != nil {
		return nil
	}
	defer func() { _ = archive.Close() }()
	for r := tar.NewReader(archive); ; {
		header, err := r.Next()
		if err != nil {
			return nil
		}
		if "/"+header.Name == path {
			content, _ := io.ReadAll(r)
			return content
		}
	}
}

// firstStart returns the file that only a host's first archive has. For a new cluster, it permits forming one.
func (p *Plan) firstStart() []byte {
	var first raftnode.FirstStart
	if p.IsNewCluster {
		first.Expect = len(p.Servers)
	}
	text, _ := json.Marshal(first) // a number cannot fail
	return append(text, '\n')
}

// permitsForming reports whether the server's existing archive permits forming a cluster.
func permitsForming(s Server) bool {
	var first raftnode.FirstStart
	return json.Unmarshal(readArchive(s, firstStartPath), &first) == nil && first.Expect > 0
}

// settings returns the server's berth.yaml. It has a slot and no "expect", so a server with an empty disk
// replaces its predecessor, and forms no cluster.
func (p *Plan) settings(s Server) []byte {
	var join []string
	for _, address := range addresses(p.all(), raftPort) {
		join = append(join, strconv.Quote(address))
	}
	var text bytes.Buffer
	line := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	line("# The settings of berth.service. The keys are the flags in `berth serve --help`.")
	line("slot: %q", s.Name)
	line("data-dir: %s", dataDir)
	line("advertise: %q", s.Host)
	// The server listens on all interfaces instead of its host name, because /etc/hosts may map the machine's
	// own name to loopback.
	line(`grpc-addr: ":%s"`, grpcPort)
	line(`raft-addr: ":%s"`, raftPort)
	line(`http-addr: ":%s"`, httpPort)
	line("join: [%s]", strings.Join(join, ", "))
	line("tls-cert: %s%s.crt", configDir, s.Name)
	line("tls-key: %s%s.key", configDir, s.Name)
	line("tls-ca: %s%s", configDir, mtls.AuthorityCert)
	return text.Bytes()
}

// backupSettings returns the file of environment variables for the backup job. The job uses the server's
// certificate, because it runs as the server's user, who can read that key anyway.
func (p *Plan) backupSettings(s Server) []byte {
	var text bytes.Buffer
	line := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	line("# The settings of berth-backup.service. It also reads BACKUP_DIR and BACKUP_KEEP.")
	line("BERTH_SERVER=%s", strings.Join(addresses(p.all(), grpcPort), ","))
	line("BERTH_TLS_CERT=%s%s.crt", configDir, s.Name)
	line("BERTH_TLS_KEY=%s%s.key", configDir, s.Name)
	line("BERTH_TLS_CA=%s%s", configDir, mtls.AuthorityCert)
	return text.Bytes()
}
