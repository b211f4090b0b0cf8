package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// file is a release file, or an entry of an archive. The name of a directory ends in a slash.
type file struct {
	name    string
	content []byte
	mode    int64
	owner   int
}

// tarOf returns an archive whose bytes depend only on its arguments.
func tarOf(files []file, modified time.Time) ([]byte, error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range files {
		h := &tar.Header{Name: f.name, Mode: f.mode, Uid: f.owner, Gid: f.owner, Size: int64(len(f.content)), ModTime: modified}
		if strings.HasSuffix(f.name, "/") {
			h.Typeflag = tar.TypeDir
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return out.Bytes(), err
}

// archive returns the .tar.gz of a binary.
func archive(source string, b *binary) (file, error) {
	name := fmt.Sprintf("berth_%s_%s_%s", b.version, b.os, b.arch)
	program, err := os.ReadFile(b.path)
	if err != nil {
		return file{}, err
	}
	files := []file{{name: name + "/", mode: 0o755}, {name: name + "/berth", content: program, mode: 0o755}}
	texts := []string{"LICENSE", "README.md", "CHANGELOG.md"}
	if b.os == "linux" {
		texts = append(texts, "deploy/debian/berth.service", "deploy/debian/berth.yaml")
	}
	for _, path := range texts {
		text, err := os.ReadFile(filepath.Join(source, path))
		if err != nil {
			return file{}, err
		}
		files = append(files, file{name: name + "/" + filepath.Base(path), content: text, mode: 0o644})
	}
	plain, err := tarOf(files, b.time)
	if err != nil {
		return file{}, err
	}
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, err = w.Write(plain)
	err = errors.Join(err, w.Close())
	return file{name: name + ".tar.gz", content: out.Bytes()}, err
}
