package procs

import (
	"bufio"
	"errors"
	"io"
	"os"
	"strings"
)

// crashPrefixes start the lines that a Go program prints when it crashes.
var crashPrefixes = []string{"panic: ", "fatal error: ", "WARNING: DATA RACE", "unexpected fault address", "SIGSEGV", "SIGBUS"}

// Crashes returns the log lines that report a panic, a data race or a memory fault. Killing a
// process produces no such line.
func (p *Process) Crashes() ([]string, error) {
	f, err := os.Open(p.Log)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	var found []string
	for r := bufio.NewReader(f); ; {
		line, err := r.ReadString('\n')
		for _, c := range crashPrefixes {
			if strings.HasPrefix(line, c) {
				found = append(found, strings.TrimSpace(line))
			}
		}
		if errors.Is(err, io.EOF) {
			return found, nil
		}
		if err != nil {
			return found, err
		}
	}
}
