//go:build linux

package deploytest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/validate"
)

// distImage validates the image archive, and returns all its images and the one for this machine.
func distImage(t *testing.T) (v1.ImageIndex, v1.Image) {
	t.Helper()
	dir := t.TempDir()
	must(t, exec.Command("tar", "-xf", distFile(t, "*_oci.tar"), "-C", dir))
	top, err := layout.ImageIndexFromPath(dir)
	check(t, err)
	check(t, validate.Index(top))
	manifest, err := top.IndexManifest()
	check(t, err)
	platforms, err := top.ImageIndex(manifest.Manifests[0].Digest)
	check(t, err)
	manifest, err = platforms.IndexManifest()
	check(t, err)
	i := slices.IndexFunc(manifest.Manifests, func(d v1.Descriptor) bool { return d.Platform.Architecture == runtime.GOARCH })
	if i < 0 {
		t.Fatalf("there is no image for %s", runtime.GOARCH)
	}
	image, err := platforms.Image(manifest.Manifests[i].Digest)
	check(t, err)
	return platforms, image
}

// unpackImage extracts the image for this machine.
func unpackImage(t *testing.T) (root string, _ v1.Config) {
	t.Helper()
	root = t.TempDir()
	_, image := distImage(t)
	config, err := image.ConfigFile()
	check(t, err)
	extract := exec.Command("tar", "-x", "--numeric-owner", "-C", root)
	extract.Stdin = mutate.Extract(image)
	must(t, extract)
	check(t, os.Chmod(root, 0o755))
	return root, config.Config
}

// imageDir is an extracted image that uses the cluster's DNS.
type imageDir struct {
	imageRoot string
	image     v1.Config
}

func newImageDir(t *testing.T) *imageDir {
	root, config := unpackImage(t)
	resolv := filepath.Join(root, "etc/resolv.conf")
	check(t, os.WriteFile(resolv, fmt.Appendf(nil, "nameserver %s\n", gateway), 0o644))
	check(t, os.Chmod(resolv, 0o644))
	return &imageDir{root, config}
}

// berth returns a command of the image's binary. It runs in the image's root, which is writable here.
func (d *imageDir) berth(args ...string) *exec.Cmd {
	cmd := exec.Command("chroot", slices.Concat([]string{d.imageRoot}, d.image.Entrypoint, args)...)
	cmd.Env = []string{}
	return cmd
}
