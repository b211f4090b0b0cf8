//go:build linux

package deploytest

import (
	"debug/buildinfo"
	"debug/elf"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
)

func TestDist_Checksums(t *testing.T) {
	cmd := exec.Command("sha256sum", "--check", "--strict", "SHA256SUMS")
	cmd.Dir = filepath.Join(scratch, "dist")
	wantText(t, must(t, cmd), ".tar.gz: OK", ".deb: OK", "_oci.tar: OK", ".tgz: OK", ".whl: OK")
}

// The second build differs in its directory, time, time zone, umask and Go settings.
func TestDist_Reproducible(t *testing.T) {
	dir := t.TempDir()
	source, out := filepath.Join(dir, "another clone"), filepath.Join(dir, "out")
	must(t, exec.Command("git", "clone", "--quiet", repository, source))
	check(t, os.WriteFile(filepath.Join(source, "cmd/berth/uncommitted.go"), []byte("not Go"), 0o644))
	cmd := exec.Command("sh", append([]string{"-c", `umask 077; exec "$@"`, "sh"}, distCommand(source, out).Args...)...)
	cmd.Env = append(os.Environ(), "TZ=Asia/Tokyo", "GOFLAGS=-tags=unrelated")
	must(t, cmd)
	patterns := []string{"*_linux_" + runtime.GOARCH + ".tar.gz", "*_" + runtime.GOARCH + ".deb", "*.tgz", "berth-state-node-*", "*.whl"}
	if *prebuilt == "" { // otherwise the image may have other targets too
		patterns = append(patterns, "*_oci.tar", "SHA256SUMS")
	}
	for _, pattern := range patterns {
		first := distFile(t, pattern)
		must(t, exec.Command("cmp", first, filepath.Join(out, filepath.Base(first))))
	}
}

func TestDist_Image(t *testing.T) {
	root, config := unpackImage(t)
	if config.User != "65532:65532" {
		t.Errorf("the image runs as %q", config.User)
	}
	program, err := elf.Open(filepath.Join(root, config.Entrypoint[0]))
	check(t, err)
	defer func() { _ = program.Close() }()
	if slices.ContainsFunc(program.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		t.Error("the binary is not static")
	}
	version := must(t, exec.Command("chroot", "--userspec", config.User, root, config.Entrypoint[0], "version"))
	wantText(t, version, "berth v"+config.Labels["org.opencontainers.image.version"], "("+headCommit(t)[:12])
}

// unpack extracts the archive and the package for this machine.
func unpack(t *testing.T) (archive, deb string) {
	archive, deb = t.TempDir(), t.TempDir()
	must(t, exec.Command("tar", "-xzf", distFile(t, "*_linux_"+runtime.GOARCH+".tar.gz"), "--strip-components=1", "-C", archive))
	must(t, exec.Command("dpkg-deb", "-x", distFile(t, "*_"+runtime.GOARCH+".deb"), deb))
	return archive, deb
}

func TestDist_Licenses(t *testing.T) {
	archive, deb := unpack(t)
	image, _ := unpackImage(t)
	info, err := buildinfo.ReadFile(filepath.Join(archive, "berth"))
	check(t, err)
	want := []string{"The Go runtime", "Mozilla Public License", "--- NOTICE", "--- zstd/internal/xxhash/LICENSE.txt"}
	for _, module := range info.Deps {
		want = append(want, module.Path+"@"+module.Version+"\nLicense: ")
	}
	for _, path := range []string{archive + "/THIRD_PARTY_LICENSES", image + "/THIRD_PARTY_LICENSES", deb + "/usr/share/doc/berth/THIRD_PARTY_LICENSES.gz"} {
		text := must(t, exec.Command("zcat", "-f", path))
		for _, part := range want {
			if !strings.Contains(text, part) {
				t.Errorf("%s lacks %q", path, part)
			}
		}
	}
}

func TestDist_Contents(t *testing.T) {
	archive, deb := unpack(t)
	for _, tt := range []struct{ inArchive, inPackage, want string }{
		{"monitoring/alerts.yml", "share/berth/alerts.yml", "BerthNoLeader"},
		{"monitoring/dashboard.json", "share/berth/dashboard.json", "panels"},
		{"monitoring/service-alerts.yml", "share/berth/service-alerts.yml", "BerthHandlersFailing"},
		{"monitoring/service-dashboard.json", "share/berth/service-dashboard.json", "panels"},
		{"completions/berth.bash", "share/bash-completion/completions/berth", "__start_berth"},
		{"completions/berth.fish", "share/fish/vendor_completions.d/berth.fish", "complete -c berth"},
		{"completions/berth.zsh", "share/zsh/vendor-completions/_berth", "#compdef berth"},
		{"man/berth.1", "share/man/man1/berth.1.gz", "berth-rebalancer"},
		{"man/berth-snapshot-save.1", "share/man/man1/berth-snapshot-save.1.gz", "keep this many backups"},
		{"berth-backup.timer", "lib/systemd/system/berth-backup.timer", "OnCalendar"},
		{"berth-agent@.service", "lib/systemd/system/berth-agent@.service", "KillMode=mixed"},
		{"berth-reaper@.service", "lib/systemd/system/berth-reaper@.service", "RuntimeDirectoryPreserve=yes"},
	} {
		wantText(t, must(t, exec.Command("cat", filepath.Join(archive, tt.inArchive))), tt.want)
		wantText(t, must(t, exec.Command("zcat", "-f", filepath.Join(deb, "usr", tt.inPackage))), tt.want)
	}
}

func TestDist_Lintian(t *testing.T) {
	t.Log(must(t, exec.Command("lintian", "--fail-on", "error", distFile(t, "*_"+runtime.GOARCH+".deb"))))
}

// The packaged chart runs the image of the same release.
func TestDist_Chart(t *testing.T) {
	_, image := unpackImage(t)
	wantText(t, must(t, exec.Command("helm", "template", "berth", distFile(t, "*.tgz"), "--set", "insecure=true,image.repository=r")),
		`image: "r:`+image.Labels["org.opencontainers.image.version"]+`"`)
	must(t, exec.Command("helm", "lint", "--strict", distFile(t, "*.tgz"), "--set", "insecure=true,image.repository=r"))
}
