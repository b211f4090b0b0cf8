package setup

import (
	"archive/tar"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/berth/berth/internal/mtls"
)

// These paths and this user must match the systemd units in deploy/debian.
const (
	configDir          = "/etc/berth/"
	settingsPath       = configDir + "berth.yaml"
	backupSettingsPath = "/etc/default/berth-backup"
	dataDir            = "/var/lib/berth"
	serviceUser        = "berth"
)

// archive returns the tar file of server s, which is meant to be unpacked in /. certs is the directory that
// contains the server's certificates. The archive has no entries for directories, because tar would apply
// their owner and mode to directories that already exist, such as /etc.
func (p *Plan) archive(s Server, certs string) ([]byte, error) {
	files := []file{
		{settingsPath, 0o644, p.settings(s)},
		{backupSettingsPath, 0o644, p.backupSettings()},
	}
	for _, name := range []string{
		mtls.AuthorityCert, mtls.AuthorityCRL, s.Name + ".crt", s.Name + ".key", backupName + ".crt", backupName + ".key",
	} {
		content, err := os.ReadFile(filepath.Join(certs, name))
		if err != nil {
			return nil, err
		}
		files = append(files, file{configDir + name, 0o644, content})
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

// settings returns the server's berth.yaml.
func (p *Plan) settings(s Server) []byte {
	var join []string
	for _, address := range addresses(p.all(), raftPort) {
		join = append(join, strconv.Quote(address))
	}
	var text bytes.Buffer
	line := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	line("# The settings of berth.service. The keys are the flags in `berth serve --help`.")
	line("name: %q", s.Name)
	line("data-dir: %s", dataDir)
	line("advertise: %q", s.Host)
	// The server listens on all interfaces instead of its host name, because /etc/hosts may map the machine's
	// own name to loopback.
	line(`grpc-addr: ":%s"`, grpcPort)
	line(`raft-addr: ":%s"`, raftPort)
	line(`http-addr: ":%s"`, httpPort)
	line("join: [%s]", strings.Join(join, ", "))
	if p.IsNewCluster() {
		line("expect: %d", len(p.Added))
	}
	line("tls-cert: %s%s.crt", configDir, s.Name)
	line("tls-key: %s%s.key", configDir, s.Name)
	line("tls-ca: %s%s", configDir, mtls.AuthorityCert)
	return text.Bytes()
}

// backupSettings returns the file of environment variables for the backup job.
func (p *Plan) backupSettings() []byte {
	var text bytes.Buffer
	line := func(format string, args ...any) { fmt.Fprintf(&text, format+"\n", args...) }
	line("# The settings of berth-backup.service. It also reads BACKUP_DIR and BACKUP_KEEP.")
	line("BERTH_SERVER=%s", strings.Join(addresses(p.all(), grpcPort), ","))
	line("BERTH_TLS_CERT=%s%s.crt", configDir, backupName)
	line("BERTH_TLS_KEY=%s%s.key", configDir, backupName)
	line("BERTH_TLS_CA=%s%s", configDir, mtls.AuthorityCert)
	return text.Bytes()
}
