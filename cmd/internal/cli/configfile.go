package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"
)

const (
	configFlag = "config"
	// configBytesMax limits a configuration file. A real one has a few hundred bytes.
	configBytesMax = 1 << 20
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

// readConfigFile returns the keys and values of a YAML file, alternating. The YAML parser handles
// byte-order marks, UTF-16 and CRLF.
func readConfigFile(path string) ([]*yaml.Node, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, errors.Unwrap(err) // without the path
	}
	defer func() { _ = file.Close() }()
	text, err := io.ReadAll(io.LimitReader(file, configBytesMax+1))
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	if len(text) > configBytesMax {
		return nil, errors.New("the file is larger than 1 MiB")
	}
	var pairs []*yaml.Node
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return pairs, nil
		} else if err != nil {
			return nil, fmt.Errorf("%w; %s", err, syntaxHint(string(text)))
		}
		switch root := document.Content[0]; {
		case root.ShortTag() == "!!null": // only comments
		case root.Kind != yaml.MappingNode:
			return nil, fmt.Errorf("line %d: want KEY: VALUE, with a space after the colon", root.Line)
		case pairs != nil:
			return nil, fmt.Errorf("line %d: the file has a second YAML document; remove the ---", root.Line)
		default:
			pairs = root.Content
		}
	}
}

// syntaxHint returns advice for invalid YAML. It names what a copy from a web page may have added.
func syntaxHint(text string) string {
	for i, line := range strings.Split(text, "\n") {
		code, _, _ := strings.Cut(line, "#")
		switch {
		case strings.HasPrefix(code, "```"):
			return fmt.Sprintf("line %d is a Markdown fence: remove it", i+1)
		case strings.Contains(code, "\u00a0"):
			return fmt.Sprintf("line %d has a no-break space: replace it with a space", i+1)
		}
	}
	return `the file must be YAML in UTF-8 or UTF-16, indented with spaces, with quotes around values such as "*" and "[::]:7420"`
}

// setFromYAML sets a flag to the text of a value, so that it means the same as on the command line.
// A list is like a repeated flag, and so is a map for a flag of KEY=VALUE pairs.
func setFromYAML(f *pflag.Flag, value *yaml.Node) error {
	items, prefixes := []*yaml.Node{value}, map[int]string{}
	switch n, kind := resolveAlias(value), f.Value.Type(); {
	case n.Kind == yaml.SequenceNode && (kind == "stringSlice" || kind == "stringToString"):
		items = n.Content
	case n.Kind == yaml.MappingNode && kind == "stringToString":
		items = nil
		for pair := range slices.Chunk(n.Content, 2) {
			prefixes[len(items)] = resolveAlias(pair[0]).Value + "="
			items = append(items, pair[1])
		}
	}
	for i, item := range items {
		item = resolveAlias(item)
		switch {
		case item.Kind != yaml.ScalarNode:
			return errors.New("want a single value, not a list or nested keys")
		case item.ShortTag() == "!!null":
			return errors.New("the value is missing; set it, or remove the line")
		}
		if err := f.Value.Set(prefixes[i] + item.Value); err != nil {
			return fmt.Errorf("%.80q: %w", item.Value, err)
		}
	}
	return nil
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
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
