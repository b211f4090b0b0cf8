package main

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// imageUser is the ID of the image's user and group. It is a number, so that Kubernetes can verify
// runAsNonRoot.
const imageUser = 65532

// imageArchive returns an OCI image layout, as a tar file, with one image for each binary. It uses
// dir as scratch space.
func imageArchive(source, dir string, binaries []*binary) (file, error) {
	var platforms v1.ImageIndex = empty.Index
	for _, b := range binaries {
		img, err := image(source, b)
		if err != nil {
			return file{}, err
		}
		platforms = mutate.AppendManifests(platforms, mutate.IndexAddendum{
			Add:        img,
			Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: b.os, Architecture: b.arch}},
		})
	}
	version := binaries[0].version
	_, err := layout.Write(dir, mutate.AppendManifests(empty.Index, mutate.IndexAddendum{
		Add: platforms,
		Descriptor: v1.Descriptor{Annotations: map[string]string{
			"org.opencontainers.image.ref.name": version,
			"io.containerd.image.name":          "localhost/berth:" + version, // the name after an import
		}},
	}))
	if err != nil {
		return file{}, err
	}
	var files []file
	err = fs.WalkDir(os.DirFS(dir), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || path == ".":
		case d.IsDir():
			files = append(files, file{name: path + "/", mode: 0o755})
		default:
			f := file{name: path, mode: 0o644}
			f.content, err = os.ReadFile(filepath.Join(dir, path))
			files = append(files, f)
		}
		return err
	})
	if err != nil {
		return file{}, err
	}
	content, err := tarOf(files, binaries[0].time)
	return file{name: "berth_" + version + "_oci.tar", content: content}, err
}

// image returns an image with one layer and no base.
func image(source string, b *binary) (v1.Image, error) {
	program, err := os.ReadFile(b.path)
	if err != nil {
		return nil, err
	}
	licenseText, err := os.ReadFile(filepath.Join(source, "LICENSE"))
	if err != nil {
		return nil, err
	}
	root, err := tarOf([]file{
		{name: "LICENSE", content: licenseText, mode: 0o644},
		b.licenses,
		{name: "etc/", mode: 0o755},
		{name: "etc/group", content: fmt.Appendf(nil, "berth:x:%d:\n", imageUser), mode: 0o644},
		{name: "etc/passwd", content: fmt.Appendf(nil, "berth:x:%d:%[1]d::/var/lib/berth:/sbin/nologin\n", imageUser), mode: 0o644},
		{name: "tmp/", mode: 0o1777},
		{name: "usr/", mode: 0o755},
		{name: "usr/bin/", mode: 0o755},
		{name: "usr/bin/berth", content: program, mode: 0o755},
		{name: "var/", mode: 0o755},
		{name: "var/lib/", mode: 0o755},
		{name: "var/lib/berth/", mode: 0o700, owner: imageUser},
	}, b.time)
	if err != nil {
		return nil, err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(root)), nil },
		tarball.WithMediaType(types.OCILayer), tarball.WithCompressionLevel(6), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	blank := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	base, err := mutate.ConfigFile(blank, &v1.ConfigFile{
		OS: b.os, Architecture: b.arch, Created: v1.Time{Time: b.time}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			User:         fmt.Sprintf("%d:%[1]d", imageUser),
			Entrypoint:   []string{"/usr/bin/berth"},
			Env:          []string{"PATH=/usr/bin"},
			WorkingDir:   "/var/lib/berth",
			ExposedPorts: map[string]struct{}{"7420/tcp": {}, "7421/tcp": {}, "7422/tcp": {}},
			Labels: map[string]string{
				"org.opencontainers.image.title": "berth", "org.opencontainers.image.description": summary,
				"org.opencontainers.image.source": homepage, "org.opencontainers.image.licenses": license,
				"org.opencontainers.image.version": b.version, "org.opencontainers.image.revision": b.commit,
			},
		},
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(base, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: b.time}, CreatedBy: "make dist"}})
}
