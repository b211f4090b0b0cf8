package cli

import (
	"fmt"
	"os"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"
)

// RereadFlag returns the value that a string flag would have if the command started now. It reads the
// file in --config again, unless the command line or the environment has set the flag, or the file is
// a pipe. An unknown or repeated key is an error, as it is at the start. It does not change the flag.
func RereadFlag(flags *pflag.FlagSet, name string) (string, error) {
	f, path := flags.Lookup(name), flags.Lookup(configFlag).Value.String()
	overridesFile := f.Changed && f.Annotations[configSource] == nil
	if path == "" || overridesFile || isPipe(path) {
		return f.Value.String(), nil
	}
	pairs, err := readConfigFile(path)
	if err != nil {
		return "", fmt.Errorf("read %s: %w", path, err)
	}
	scratch := pflag.NewFlagSet("", pflag.ContinueOnError)
	text := scratch.String(name, f.DefValue, "")
	err = visitConfigKeys(flags, path, pairs, func(key *pflag.Flag, value *yaml.Node, _ string) error {
		if key != f {
			return nil
		}
		return setFromYAML(scratch.Lookup(name), value)
	})
	if err != nil {
		return "", err
	}
	return *text, nil
}

// isPipe reports whether path is a pipe, which is empty or blocks if it is read again.
func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}
