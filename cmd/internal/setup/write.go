package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/berth/berth/cmd/internal/cli"
)

// file is a file to create.
type file struct {
	path    string
	mode    fs.FileMode
	content []byte
}

// Write creates the plan's files, and then calls finish. If a file cannot be created or finish fails, Write
// removes the files and directories that it has created. It never replaces an existing file.
func (p *Plan) Write(finish func() error) error {
	files, err := p.prepare()
	if err != nil {
		return err
	}
	var created createdPaths
	if err = created.addFiles(files); err == nil {
		err = finish()
	}
	if err != nil {
		return errors.Join(err, created.remove())
	}
	return nil
}

// prepare returns the paths and contents of all files of the plan. It works in a temporary directory, which
// it removes before it returns.
func (p *Plan) prepare() (files []file, err error) {
	// The temporary directory is inside the working directory, so that no private key reaches another disk.
	// MkdirTemp lets only the owner enter it.
	staging, err := os.MkdirTemp(".", ".berth-init-*")
	if err != nil {
		return nil, fmt.Errorf("cannot write to the working directory: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	if err := p.issue(staging); err != nil {
		return nil, err
	}
	if files, err = readStaged(staging); err != nil {
		return nil, err
	}
	for _, s := range p.Added {
		content, err := p.archive(s, staging)
		if err != nil {
			return nil, err
		}
		files = append(files, file{s.Archive(), 0o600, content}) // the archive contains private keys
	}
	return files, nil
}

// readStaged returns the regular files below staging, each with the path that it will have in [CertsDir]. It
// skips the symbolic links, which point to files that CertsDir already has.
func readStaged(staging string) (files []file, err error) {
	staged := os.DirFS(staging)
	err = fs.WalkDir(staged, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		content, err := fs.ReadFile(staged, path)
		files = append(files, file{filepath.Join(CertsDir, path), info.Mode(), content})
		return err
	})
	return files, err
}

// createdPaths lists the directories and files that [Plan.Write] has created, oldest first. Removing them in
// reverse order empties each directory before the directory is removed.
type createdPaths []string

func (c *createdPaths) addFiles(files []file) error {
	for _, f := range files {
		if err := c.addDir(filepath.Dir(f.path)); err != nil {
			return err
		}
		if err := c.addFile(f); err != nil {
			return err
		}
	}
	return nil
}

func (c *createdPaths) addDir(path string) error {
	if exists(path) {
		return nil
	}
	if err := c.addDir(filepath.Dir(path)); err != nil {
		return err
	}
	if err := os.Mkdir(path, 0o755); err != nil {
		return err
	}
	*c = append(*c, path)
	return nil
}

func (c *createdPaths) addFile(f file) error {
	out, err := os.OpenFile(f.path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, f.mode)
	if errors.Is(err, fs.ErrExist) {
		return &cli.ExitError{
			Status: cli.ExitUsage,
			Err:    fmt.Errorf("%s already exists, so nothing was written", f.path),
			Hint:   "move it away; for a new cluster, run berth init in an empty directory",
		}
	}
	if err != nil {
		return err
	}
	*c = append(*c, f.path)
	_, err = out.Write(f.content)
	return errors.Join(err, out.Sync(), out.Close())
}

func (c *createdPaths) remove() (err error) {
	for _, path := range slices.Backward(*c) {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}
