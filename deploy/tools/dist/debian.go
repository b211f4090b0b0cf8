package main

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
	"github.com/goreleaser/nfpm/v2/files"
)

// debianPackage returns the .deb of a binary.
func (r *release) debianPackage(b *binary) (file, error) {
	debian := func(name string) string { return filepath.Join(r.source, "deploy", "debian", name) }
	var contents files.Contents
	// The modes are explicit, because those in the clone depend on the umask.
	add := func(from, to, kind string, mode fs.FileMode) {
		contents = append(contents, &files.Content{
			Source:      from,
			Destination: to,
			Type:        kind,
			FileInfo:    &files.ContentFileInfo{Mode: mode, MTime: b.time},
		})
	}
	add(b.path, "/usr/bin/berth", files.TypeFile, 0o755)
	add(debian("berth.yaml"), "/etc/berth/berth.yaml", files.TypeConfig, 0o644)
	add(debian("berth-backup.default"), "/etc/default/berth-backup", files.TypeConfig, 0o644)
	for _, unit := range []string{
		"berth.service", "berth-agent@.service", "berth-reaper@.service", "berth-backup.service", "berth-backup.timer",
	} {
		add(debian(unit), "/usr/lib/systemd/system/"+unit, files.TypeFile, 0o644)
	}
	add(debian("copyright"), "/usr/share/doc/berth/copyright", files.TypeFile, 0o644)
	add(debian("lintian-overrides"), "/usr/share/lintian/overrides/berth", files.TypeFile, 0o644)
	shared, err := r.debianShare(b)
	if err != nil {
		return file{}, err
	}
	for i, f := range shared { // nfpm reads its files from disk
		path := filepath.Join(r.scratch, fmt.Sprint("share-", i))
		if err := os.WriteFile(path, f.content, 0o644); err != nil {
			return file{}, err
		}
		add(path, "/usr/share/"+f.name, files.TypeFile, 0o644)
	}
	info := nfpm.WithDefaults(&nfpm.Info{
		Name: "berth", Arch: b.arch, Version: debianVersion(b.version), VersionSchema: "none", MTime: b.time,
		Section: "net", Priority: "optional", Maintainer: r.maintainer, Homepage: homepage,
		Description: summary + "\nberth is a small Raft group that decides which process runs each virtual\n" +
			"actor. It also provides distributed locks. This package has the server and\nthe command line.",
		DisableGlobbing: true,
		Overridables: nfpm.Overridables{
			Depends:  []string{"adduser"},
			Scripts:  nfpm.Scripts{PostInstall: debian("postinst"), PreRemove: debian("prerm"), PostRemove: debian("postrm")},
			Contents: contents,
		},
	})
	var out bytes.Buffer
	err = deb.Default.Package(info, &out)
	return file{name: "berth_" + b.version + "_" + b.arch + ".deb", content: out.Bytes()}, err
}

// debianCompletions holds the path below /usr/share of each completion script.
var debianCompletions = map[string]string{
	"berth.bash": "bash-completion/completions/berth",
	"berth.fish": "fish/vendor_completions.d/berth.fish",
	"berth.zsh":  "zsh/vendor-completions/_berth",
}

// debianShare returns the generated files below /usr/share.
func (r *release) debianShare(b *binary) ([]file, error) {
	news, err := os.ReadFile(filepath.Join(r.source, "CHANGELOG.md"))
	if err != nil {
		return nil, err
	}
	changelog := fmt.Appendf(nil, "berth (%s) stable; urgency=medium\n\n  * See NEWS.gz for the changes.\n\n -- %s  %s\n",
		debianVersion(b.version), r.maintainer, b.time.UTC().Format(time.RFC1123Z))
	shared := under("berth/", r.monitoring...)
	for _, f := range r.completions {
		shared = append(shared, file{name: debianCompletions[f.name], content: f.content})
	}
	documents := under("doc/berth/", b.licenses, file{name: "NEWS", content: news}, file{name: "changelog", content: changelog})
	for _, f := range append(documents, under("man/man1/", r.manPages...)...) {
		shared = append(shared, file{name: f.name + ".gz", content: gzipOf(f.content, gzip.BestCompression)}) // as Debian Policy asks
	}
	return shared, nil
}

// debianVersion converts a semantic version. dpkg sorts a suffix before the release only if it
// starts with "~", and takes a hyphen for the start of the package's revision.
func debianVersion(version string) string {
	return strings.ReplaceAll(strings.Replace(version, "-", "~", 1), "-", ".")
}
