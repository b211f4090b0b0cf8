package compat

import (
	"archive/tar"
	"bytes"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
)

// frozenDir has a directory for each release. Package stored describes their files.
const frozenDir = "../stored/testdata"

const archiveName = "data.tar.zst"

func frozenPath(release, name string) string { return filepath.Join(frozenDir, release, name) }

// pack returns an archive of the files in dir. It has no owners or times.
func pack(t *testing.T, dir string) []byte {
	var b bytes.Buffer
	// The window spans all data directories, which differ little.
	compressor, err := zstd.NewWriter(&b, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(32<<20))
	must(t, err)
	archive := tar.NewWriter(compressor)
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content := read(t, filepath.Join(dir, name))
		must(t, archive.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content))}))
		_, err = archive.Write(content)
		return err
	}))
	must(t, archive.Close())
	must(t, compressor.Close())
	return b.Bytes()
}

// unpack writes the files of a release's archive to dir.
func unpack(t *testing.T, release, dir string) {
	decompressor, err := zstd.NewReader(bytes.NewReader(read(t, frozenPath(release, archiveName))))
	must(t, err)
	defer decompressor.Close()
	for archive := tar.NewReader(decompressor); ; {
		header, err := archive.Next()
		if err == io.EOF {
			return
		}
		must(t, err)
		content, err := io.ReadAll(archive)
		must(t, err)
		write(t, filepath.Join(dir, header.Name), content)
	}
}

// write creates a file and its directory.
func write(t *testing.T, path string, content []byte) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, content, 0o600))
}
