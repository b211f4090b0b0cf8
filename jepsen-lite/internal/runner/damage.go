package runner

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// corruptFile flips one bit of a file under dir, or truncates the file, and describes what it did.
// It first picks the file, regardless of size, and then the offset. Otherwise it would almost never
// hit a small snapshot next to a large log.
func corruptFile(dir string, rng *rand.Rand) (string, error) {
	type file struct {
		path string
		size int64
	}
	var files []file
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		info, err := e.Info()
		if err == nil && info.Size() > 0 {
			files = append(files, file{path, info.Size()})
		}
		return err
	})
	if err != nil || len(files) == 0 {
		return "nothing: it has no files", err
	}
	f := files[rng.IntN(len(files))]
	at := rng.Int64N(f.size)
	short, err := filepath.Rel(dir, f.path)
	if err != nil {
		return "", err
	}
	if rng.IntN(3) == 0 {
		return fmt.Sprintf("%s truncated to %d of %d bytes", short, at, f.size), os.Truncate(f.path, at)
	}
	b, err := os.ReadFile(f.path)
	if err != nil {
		return "", err
	}
	b[at] ^= 1 << rng.IntN(8)
	return fmt.Sprintf("%s: flipped a bit in byte %d of %d", short, at, f.size), os.WriteFile(f.path, b, 0o600)
}
