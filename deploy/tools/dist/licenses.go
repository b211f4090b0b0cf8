package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// legalFile matches the names of the files that must accompany a binary.
var legalFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|copyright|notice|patents)([-_][a-z0-9-]+)?(\.(md|txt))?$`)

const licensesHeader = `berth contains the following software, under the terms below.

The source code of each Go module is available unchanged, under the same terms, from the repository
that its path names, and with: go mod download PATH@VERSION
`

// component is a Go module, or Go itself.
type component struct {
	module   string // its path, or "std"
	root     string
	packages []string // the directories of the linked packages
}

// thirdPartyLicenses returns the licenses and notices of everything that is linked into a binary.
func thirdPartyLicenses(source string, b *binary) (file, error) {
	components, err := linkedComponents(source, b)
	if err != nil {
		return file{}, err
	}
	text := []byte(licensesHeader)
	for _, name := range slices.Sorted(maps.Keys(components)) {
		section, failure := components[name].section(name, knownLicenses)
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", name, failure))
		}
		text = append(text, section...)
	}
	return file{name: "THIRD_PARTY_LICENSES", content: text, mode: 0o644}, err
}

// linkedComponents returns the components of a binary other than berth, by name and version.
func linkedComponents(source string, b *binary) (map[string]*component, error) {
	out, err := b.goCommand(source, "list", "-deps", "-json=Dir,Root,Module", mainPackage).Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	components := map[string]*component{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p struct {
			Dir, Root string
			Module    *struct {
				Path, Version string
				Main          bool
			}
		}
		if err := decoder.Decode(&p); err != nil {
			return nil, err
		}
		module, name := "std", "The Go runtime and standard library"
		if p.Module != nil {
			if p.Module.Main {
				continue
			}
			module = p.Module.Path
			name = module + "@" + p.Module.Version
		}
		if strings.Contains(p.Dir, "/src/crypto/internal/boring") && p.Module == nil {
			continue // its LICENSE is for BoringSSL, which only an experiment links
		}
		if components[name] == nil {
			components[name] = &component{module: module, root: p.Root}
		}
		components[name].packages = append(components[name].packages, p.Dir)
	}
	return components, nil
}

// legalFiles returns the legal files in the directories of the linked packages and their parents,
// relative to the root. A module may contain code under another license than its own.
func (c *component) legalFiles() (paths []string, _ error) {
	seen := map[string]bool{}
	for _, dir := range c.packages {
		dir, err := filepath.Rel(c.root, dir)
		if err != nil {
			return nil, err
		}
		for ; !seen[dir]; dir = filepath.Dir(dir) { // ends after "."
			seen[dir] = true
			entries, err := os.ReadDir(filepath.Join(c.root, dir))
			if err != nil {
				return nil, err
			}
			for _, e := range entries {
				if !e.IsDir() && legalFile.MatchString(e.Name()) {
					paths = append(paths, filepath.Join(dir, e.Name()))
				}
			}
		}
	}
	slices.Sort(paths)
	return paths, nil
}

// section returns the component's part of the generated file. It fails unless the component has a
// license, and all its licenses are accepted.
func (c *component) section(name string, table licenseTable) ([]byte, error) {
	paths, err := c.legalFiles()
	if err != nil {
		return nil, err
	}
	var texts []byte
	var licenses []string
	for _, path := range paths {
		text, err := os.ReadFile(filepath.Join(c.root, path))
		if err != nil {
			return nil, err
		}
		texts = fmt.Appendf(texts, "\n--- %s\n\n%s\n", path, bytes.TrimRight(text, "\r\n"))
		inFile, err := table.licensesOf(c.module, filepath.ToSlash(path), text)
		if err != nil {
			return nil, err
		}
		licenses = append(licenses, inFile...)
	}
	if len(licenses) == 0 {
		return nil, fmt.Errorf("there is no license in %s", c.root)
	}
	slices.Sort(licenses)
	return fmt.Appendf(nil, "\n%s\n%s\nLicense: %s\n%s",
		strings.Repeat("=", 80), name, strings.Join(slices.Compact(licenses), ", "), texts), nil
}
