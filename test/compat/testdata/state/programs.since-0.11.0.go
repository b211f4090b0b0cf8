package main

// The manual of 0.11.0 has no new kind of program.
func init() {
	commands["0.11.0"] = func() {
		runPrograms(map[string]func(string) any{"once": once})
	}
}
