package main

import (
	"encoding/json"
	"fmt"
	"os"
)

// readSeeds reads a seed file: a JSON object that maps the name of a mutant to the simulation seed
// that last detected it. The seeds only save time. A change to the code can invalidate one, and the
// search then continues with the other seeds.
func readSeeds(path string) (map[string]uint64, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var seeds map[string]uint64
	if err := json.Unmarshal(b, &seeds); err != nil {
		return nil, fmt.Errorf("parse seed file %s: %w", path, err)
	}
	return seeds, nil
}

// updateSeeds records in an existing seed file the simulation seeds that detected the mutants in
// rows. It keeps the seeds of the other mutants, and drops those of mutants that no longer exist.
func updateSeeds(path string, rows []result) error {
	previous, err := readSeeds(path)
	if err != nil {
		return err
	}
	seeds := map[string]uint64{}
	for _, m := range allMutants() {
		if seed, ok := previous[m.Name]; ok {
			seeds[m.Name] = seed
		}
	}
	for i := range rows {
		if r := &rows[i]; r.Scenario == simulation && r.checker != "" && r.Name != control.Name {
			seeds[r.Name] = r.seed
		}
	}
	b, err := json.MarshalIndent(seeds, "", "\t") // sorts the keys
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(b, '\n'), 0o644)
}
