package stored

import (
	"archive/tar"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/berth/berth/internal/scratch"
)

func TestMain(m *testing.M) { os.Exit(scratch.Tests(m)) }

// release is a version, such as 0.2.0.
type release string

// forEachRelease runs a parallel subtest for first and each later release.
func forEachRelease(t *testing.T, first release, test func(*testing.T, release)) {
	t.Parallel()
	var all []release
	for line := range strings.Lines(string(read(t, "../compat/releases.txt"))) {
		all = append(all, release(strings.Fields(line)[0]))
	}
	for _, r := range all[slices.Index(all, first):] {
		t.Run(string(r), func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// unpack writes the files of the release's archive to dir.
func (r release) unpack(t *testing.T, dir string) {
	file, err := os.Open(filepath.Join("testdata", string(r), "data.tar.zst"))
	if err != nil {
		t.Fatalf("%v; run `make freeze`", err)
	}
	defer func() { _ = file.Close() }()
	decompressor, err := zstd.NewReader(file)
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
		path := filepath.Join(dir, header.Name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, content, 0o600))
	}
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return b
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
