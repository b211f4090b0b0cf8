package main

// The manual of 0.12.0 has no new kind of program.
func init() {
	commands["0.12.0"] = func() {
		runPrograms(map[string]func(string) any{"once": once})
	}
}
