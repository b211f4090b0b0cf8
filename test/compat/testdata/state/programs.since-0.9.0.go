package main

// The manual of 0.9.0 has no new kind of program. Its Once looks receipts up with another statement.
func init() {
	commands["0.9.0"] = func() {
		runPrograms(map[string]func(string) any{"once": once})
	}
}
