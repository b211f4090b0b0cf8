package main

import (
	"bytes"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
)

// debianPackage returns the .deb of a binary.
func debianPackage(source string, b *binary) (file, error) {
	debian := func(name string) string { return filepath.Join(source, "deploy", "debian", name) }
	// The modes are explicit, because those in the clone depend on the umask.
	content := func(from, to, kind string, mode fs.FileMode) *files.Content {
		return &files.Content{Source: from, Destination: to, Type: kind, FileInfo: &files.ContentFileInfo{Mode: mode, MTime: b.time}}
	}
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: "berth", Arch: b.arch, Version: debianVersion(b.version), VersionSchema: "none", MTime: b.time,
		Section: "net", Priority: "optional", Maintainer: "The berth authors <" + homepage + ">", Homepage: homepage, License: license,
		Description: summary + "\nberth is a small Raft group that decides which process runs each virtual actor.\n" +
			"It also provides distributed locks. This package has the server and the command line.",
		DisableGlobbing: true,
		Overridables: nfpm.Overridables{
			Depends: []string{"adduser"},
			Scripts: nfpm.Scripts{PostInstall: debian("postinst"), PreRemove: debian("prerm"), PostRemove: debian("postrm")},
			Contents: files.Contents{
				content(b.path, "/usr/bin/berth", files.TypeFile, 0o755),
				content(debian("berth.service"), "/usr/lib/systemd/system/berth.service", files.TypeFile, 0o644),
				content(debian("berth.yaml"), "/etc/berth/berth.yaml", files.TypeConfig, 0o644),
				content(filepath.Join(source, "LICENSE"), "/usr/share/doc/berth/copyright", files.TypeFile, 0o644),
			},
		},
	})
	var out bytes.Buffer
	err := deb.Default.Package(info, &out)
	return file{name: "berth_" + b.version + "_" + b.arch + ".deb", content: out.Bytes()}, err
}

// debianVersion converts a semantic version. dpkg sorts a suffix before the release only if it
// starts with "~", and takes a hyphen for the start of the package's revision.
func debianVersion(version string) string {
	return strings.ReplaceAll(strings.Replace(version, "-", "~", 1), "-", ".")
}
