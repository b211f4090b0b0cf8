package main

import (
	"crypto/sha256"
	_ "embed"
	"fmt"
	"slices"
	"strings"
)

// acceptedLicenses lists the licenses whose terms the generated file meets. Read any other before
// you add it.
var acceptedLicenses = []string{"Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "ISC", "MIT", "MPL-2.0"}

// licenseTable has a line for each legal file that was read. licenses.txt describes the columns.
type licenseTable string

//go:embed licenses.txt
var knownLicenses licenseTable

// licensesOf returns the licenses in a module's file. It fails unless the table has that very text.
func (t licenseTable) licensesOf(module, path string, text []byte) ([]string, error) {
	hash := fmt.Sprintf("%x", sha256.Sum256(text))
	remedy := fmt.Sprintf("read it, and put this line into deploy/tools/dist/licenses.txt: %s %s LICENSES %s", module, path, hash)
	for line := range strings.Lines(string(t)) {
		fields := strings.Fields(line)
		if len(fields) != 4 || fields[0] != module || fields[1] != path {
			continue
		}
		if fields[3] != hash {
			return nil, fmt.Errorf("%s has changed; %s", path, remedy)
		}
		return parseLicenses(path, fields[2])
	}
	return nil, fmt.Errorf("%s is not in the table; %s", path, remedy)
}

func parseLicenses(path, column string) ([]string, error) {
	if column == "-" {
		return nil, nil
	}
	licenses := strings.Split(column, ",")
	for _, license := range licenses {
		if !slices.Contains(acceptedLicenses, license) {
			return nil, fmt.Errorf("%s has the license %s, which is not in acceptedLicenses", path, license)
		}
	}
	return licenses, nil
}
