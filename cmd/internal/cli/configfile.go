package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"
)

const (
	configFlag = "config"
	// configMiBMax limits a configuration file. A real one has a few hundred bytes.
	configMiBMax = 1
	// configErrorsMax limits the errors that are reported for one file.
	configErrorsMax = 10
	// configSource is the annotation of a flag that the file has set. Its value is "FILE, line N".
	configSource = "berth_config_source"
)

// AddConfigFlag adds --config, which names a YAML file with values for the command's other flags.
func AddConfigFlag(flags *pflag.FlagSet) {
	flags.String(configFlag, "", "YAML file whose keys are the names of these flags; flags and BERTH_ variables override it")
}

// IsConfigKey reports whether the file in --config may set a flag. It may not set --help or --check,
// because a service would then exit with success.
func IsConfigKey(f *pflag.Flag) bool {
	return f.Name != configFlag && f.Name != "help" && f.Name != "check"
}

// applyConfigFile sets the flags that are still unset from the file in --config, if there is one.
// It reports up to configErrorsMax problems together.
func applyConfigFile(flags *pflag.FlagSet) error {
	config := flags.Lookup(configFlag)
	if config == nil || config.Value.String() == "" {
		return nil
	}
	path := config.Value.String()
	pairs, err := readConfigFile(path)
	if err != nil {
		return Usagef("invalid --config %q: %w", path, err)
	}
	err = visitConfigKeys(flags, path, pairs, func(f *pflag.Flag, value *yaml.Node, source string) error {
		if f.Changed {
			return nil
		}
		f.Changed = true
		_ = flags.SetAnnotation(f.Name, configSource, []string{source}) // the flag exists
		return setFromYAML(f, value)
	})
	if err != nil {
		return Usagef("%w", err)
	}
	return nil
}

// visitConfigKeys calls visit for each flag that a file sets. source is "FILE, line N". It returns
// the errors of visit together with those for unknown and repeated keys.
func visitConfigKeys(
	flags *pflag.FlagSet,
	path string,
	pairs []*yaml.Node,
	visit func(f *pflag.Flag, value *yaml.Node, source string) error,
) error {
	var errs []error
	lines := map[*pflag.Flag]int{}
	for i := 0; i < len(pairs); i += 2 {
		key, value := pairs[i], pairs[i+1]
		source := fmt.Sprintf("%s, line %d", path, key.Line)
		if len(errs) == configErrorsMax {
			errs = append(errs, fmt.Errorf("%s: too many errors; the rest of the file was not checked", source))
			break
		}
		f := flags.Lookup(key.Value)
		switch {
		case f == nil || !IsConfigKey(f):
			errs = append(errs, fmt.Errorf("%s: unknown key %.80q; %s", source, key.Value, suggestKey(flags, key.Value)))
		case lines[f] != 0:
			errs = append(errs, fmt.Errorf("%s: %s is already set on line %d", source, f.Name, lines[f]))
		default:
			if err := visit(f, value, source); err != nil {
				errs = append(errs, fmt.Errorf("%s: invalid %s: %w", source, key.Value, err))
			}
		}
		lines[f] = key.Line
	}
	return errors.Join(errs...)
}

// readConfigFile returns the keys and values of a YAML file, alternating.
func readConfigFile(path string) ([]*yaml.Node, error) {
	root, err := ReadYAMLFile(path, configMiBMax)
	switch {
	case root == nil:
		return nil, err
	case root.Kind != yaml.MappingNode:
		return nil, fmt.Errorf("line %d: want KEY: VALUE, with a space after the colon", root.Line)
	}
	return root.Content, nil
}

// setFromYAML sets a flag to the text of a value, so that it means the same as on the command line.
// A list is like a repeated flag, and so is a map for a flag of KEY=VALUE pairs.
func setFromYAML(f *pflag.Flag, value *yaml.Node) error {
	items, prefixes := []*yaml.Node{value}, map[int]string{}
	switch n, kind := ResolveAlias(value), f.Value.Type(); {
	case n.Kind == yaml.SequenceNode && (kind == "stringSlice" || kind == "stringToString"):
		items = n.Content
	case n.Kind == yaml.MappingNode && kind == "stringToString":
		items = nil
		for pair := range slices.Chunk(n.Content, 2) {
			prefixes[len(items)] = ResolveAlias(pair[0]).Value + "="
			items = append(items, pair[1])
		}
	}
	for i, item := range items {
		text, err := ScalarText(item)
		if err != nil {
			return err
		}
		if err := f.Value.Set(prefixes[i] + text); err != nil {
			return fmt.Errorf("%.80q: %w", text, err)
		}
	}
	return nil
}

// suggestKey returns a hint for an unknown key. It recognizes other spellings of a flag, such as
// data_dir, dataDir, --data-dir and BERTH_DATA_DIR.
func suggestKey(flags *pflag.FlagSet, key string) string {
	fold := strings.NewReplacer("berth_", "", "-", "", "_", "", ".", "", " ", "")
	hint := "the keys are the flags in berth " + flags.Name() + " --help, without --"
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != key && fold.Replace(f.Name) == fold.Replace(strings.ToLower(key)) {
			hint = "did you mean " + f.Name + "?"
		}
	})
	return hint
}

// LocateInConfigFile adds the file and line to each "invalid --FLAG" in a usage error, if the flag
// was set by the file in --config. It returns any other error unchanged.
func LocateInConfigFile(flags *pflag.FlagSet, err error) error {
	if exit, ok := errors.AsType[*ExitError](err); !ok || exit.Status != ExitUsage {
		return err
	}
	text := err.Error()
	flags.VisitAll(func(f *pflag.Flag) {
		for _, source := range f.Annotations[configSource] {
			text = strings.ReplaceAll(text, "invalid --"+f.Name+" ", source+": invalid "+f.Name+" ")
		}
	})
	if text == err.Error() {
		return err
	}
	return Usagef("%s", text)
}
