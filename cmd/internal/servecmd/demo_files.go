package servecmd

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// demoFiles returns the identities that the demo places, and a description of them. They are the
// files below tree. Without a tree they are those of Go's source, or else the built-in samples.
func demoFiles(ctx context.Context, tree string) (ids []string, source string, err error) {
	if tree != "" {
		ids, err = treeFiles(tree)
		return ids, "every file below " + tree, err
	}
	out, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if root := strings.TrimSpace(string(out)); err == nil && root != "" {
		if ids, err := treeFiles(filepath.Join(root, "src")); err == nil {
			return ids, "every file below Go's source tree", nil
		}
	}
	return sampleFiles(), "the built-in sample files (Go's source tree was not found)", nil
}

// treeFiles returns an identity for each regular file below tree. The tree itself may be a symbolic
// link, as Go's source is on Debian.
func treeFiles(tree string) (ids []string, err error) {
	if fi, err := os.Stat(tree); err != nil {
		return nil, err
	} else if fi.IsDir() {
		tree += string(filepath.Separator) // makes WalkDir follow a link
	}
	base := filepath.Dir(filepath.Clean(tree))
	if filepath.Base(tree) == ".." {
		base = tree
	}
	err = filepath.WalkDir(tree, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			return err
		}
		name, err := filepath.Rel(base, path)
		ids = append(ids, "file/"+filepath.ToSlash(name))
		return err
	})
	if err == nil && len(ids) == 0 {
		err = fmt.Errorf("no files below %s", tree)
	}
	return ids, err
}

// sampleFiles returns the identities of a made-up file server, about as many as Go's source has.
func sampleFiles() (ids []string) {
	teams := []string{
		"billing", "design", "legal", "marketing", "platform", "research", "sales", "security", "shipping", "support",
	}
	for _, team := range teams {
		for _, name := range []string{"notes-%03d.md", "photo-%03d.jpg", "report-%03d.pdf", "table-%03d.csv"} {
			for n := range 250 {
				ids = append(ids, "file/samples/"+team+"/"+fmt.Sprintf(name, n+1))
			}
		}
	}
	return ids
}
