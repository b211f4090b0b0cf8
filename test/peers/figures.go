//go:build linux

package main

import (
	"fmt"
	"os"
	"slices"
)

// measure is a quantity that a round gives one value for.
type measure struct {
	name   string
	format string // of a value, with its unit
}

// figures holds the values of all rounds, for the measures other than the rates of closed loops.
type figures struct {
	measures []measure                        // in the order of their first values
	values   map[measure]map[string][]float64 // by the name of the system
}

// recorder adds a value for one system.
type recorder func(m measure, value float64)

func (f *figures) recorder(system string) recorder {
	return func(m measure, value float64) {
		if f.values == nil {
			f.values = map[measure]map[string][]float64{}
		}
		if f.values[m] == nil {
			f.measures = append(f.measures, m)
			f.values[m] = map[string][]float64{}
		}
		f.values[m][system] = append(f.values[m][system], value)
		fmt.Fprintf(os.Stderr, "  %s: "+m.format+"\n", m.name, value)
	}
}

// print prints a Markdown table with the median and the range of each measure and system.
func (f *figures) print(systems []string) {
	middle := func(values []float64) float64 { return median(values, func(v float64) float64 { return v }) }
	fmt.Println("| measure | system | median | range | berth's figure |")
	fmt.Println("|---|---|--:|--:|--:|")
	for _, m := range f.measures {
		berth := f.values[m]["berth"]
		for _, system := range systems {
			values, ratio := f.values[m][system], ""
			if len(values) == 0 {
				continue
			}
			if system != "berth" && len(berth) > 0 && middle(values) > 0 {
				ratio = fmt.Sprintf("%.2f ×", middle(berth)/middle(values))
			}
			fmt.Printf("| %s | %s | "+m.format+" | "+m.format+" to "+m.format+" | %s |\n",
				m.name, system, middle(values), slices.Min(values), slices.Max(values), ratio)
		}
	}
}
