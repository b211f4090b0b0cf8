package main

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"time"
)

// The libraries in state/ need no compiler, so this file packs them without npm or pip.

var (
	nodeVersion    = regexp.MustCompile(`"version": ".*"`)
	releaseVersion = regexp.MustCompile(`^\d+\.\d+\.\d+`)
	pythonSetting  = regexp.MustCompile(`(?m)^(description|requires-python) = "(.*)"$`)
)

// nodeLibrary returns berth-state for npm install, with the version of berth.
//
// Its name does not end in .tgz, because scripts find the chart as berth-*.tgz.
func nodeLibrary(source, version string, modified time.Time) (file, error) {
	top, err := readFiles(source, "", "state/node/package.json", "state/node/*.d.ts", "state/node/README.md", "LICENSE")
	if err != nil {
		return file{}, err
	}
	code, err := readFiles(source, "src/", "state/node/src/*")
	if err != nil {
		return file{}, err
	}
	manifest := &top[0]
	manifest.content = nodeVersion.ReplaceAllLiteral(manifest.content, fmt.Appendf(nil, `"version": %q`, version))

	plain, err := tarOf(under("package/", slices.Concat(top, code)...), modified)
	return file{name: "berth-state-node-" + version + ".tar.gz", content: gzipOf(plain, gzip.DefaultCompression)}, err
}

// pythonLibrary returns berth-state for pip install, as a wheel with the version of berth.
func pythonLibrary(source, version string, modified time.Time) (file, error) {
	version = pythonVersion(version, modified)
	code, err := readFiles(source, "berth_state/", "state/python/berth_state/*.py", "state/python/berth_state/py.typed")
	if err != nil {
		return file{}, err
	}
	info, err := wheelInfo(source, version)
	if err != nil {
		return file{}, err
	}
	name := "berth_state-" + version
	infoDir := name + ".dist-info/"
	files := slices.Concat(code, under(infoDir, info...))
	files = append(files, wheelRecord(infoDir+"RECORD", files))

	content, err := zipOf(files, modified)
	return file{name: name + "-py3-none-any.whl", content: content}, err
}

// pythonVersion returns a version that pip accepts. One that is no release sorts before its release,
// and by the time of its commit.
func pythonVersion(version string, committed time.Time) string {
	release := releaseVersion.FindString(version)
	if release == version {
		return release
	}
	return release + ".dev" + committed.UTC().Format("20060102150405")
}

// wheelInfo returns the files that describe the wheel.
func wheelInfo(source, version string) ([]file, error) {
	files, err := readFiles(source, "", "LICENSE", "state/python/pyproject.toml")
	if err != nil {
		return nil, err
	}
	licenseFile, project := files[0], files[1]
	settings := map[string]string{}
	for _, match := range pythonSetting.FindAllStringSubmatch(string(project.content), -1) {
		settings[match[1]] = match[2]
	}
	metadata := fmt.Sprintf("Metadata-Version: 2.1\nName: berth-state\nVersion: %s\nSummary: %s\nHome-page: %s\nLicense: %s\nRequires-Python: %s\n",
		version, settings["description"], homepage, license, settings["requires-python"])
	const wheel = "Wheel-Version: 1.0\nGenerator: berth\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
	return []file{
		licenseFile,
		{name: "METADATA", content: []byte(metadata), mode: 0o644},
		{name: "WHEEL", content: []byte(wheel), mode: 0o644},
	}, nil
}

// wheelRecord returns the list of a wheel's files, which names itself without a hash.
func wheelRecord(name string, files []file) file {
	var lines []byte
	for _, f := range files {
		sum := sha256.Sum256(f.content)
		lines = fmt.Appendf(lines, "%s,sha256=%s,%d\n", f.name, base64.RawURLEncoding.EncodeToString(sum[:]), len(f.content))
	}
	return file{name: name, content: fmt.Appendf(lines, "%s,,\n", name), mode: 0o644}
}

// zipOf returns an archive whose bytes depend only on its arguments.
func zipOf(files []file, modified time.Time) ([]byte, error) {
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	for _, f := range files {
		header := &zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: modified.UTC()}
		header.SetMode(fs.FileMode(f.mode))
		w, err := archive.CreateHeader(header)
		if err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := archive.Close()
	return out.Bytes(), err
}
