package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"github.com/berth/berth/lookupclient"
	"github.com/berth/berth/placement"
)

// NoContext is the name that selects no context.
const NoContext = "none"

// Context is a named set of the flags that select a cluster.
type Context struct {
	Name    string   `json:"name"`
	Servers []string `json:"servers"`
	Cluster string   `json:"cluster,omitempty"`
	Cert    string   `json:"tlsCert,omitempty"`
	Key     string   `json:"tlsKey,omitempty"`
	CA      string   `json:"tlsCa,omitempty"`

	https bool // a server had the prefix https://
}

// AddFlags adds the flags that set c's fields. They are also the keys of a context in the file.
func (c *Context) AddFlags(f *pflag.FlagSet) {
	f.StringSliceVar(&c.Servers, "server", nil, "gRPC addresses of the cluster's servers")
	SetSyntax(f, Address, "server")
	SetSyntax(f, Words, "server")
	f.StringVar(&c.Cluster, "cluster", "", "expected cluster ID; any other cluster rejects the calls (default: any)")
	f.StringVar(&c.Cert, "tls-cert", "", "TLS certificate file in PEM format; see berth certs (default: no encryption)")
	f.StringVar(&c.Key, "tls-key", "", "private key file for --tls-cert")
	f.StringVar(&c.CA, "tls-ca", "", "file with the certificates of the trusted CAs")
}

// Values returns the values of c by flag name, other than the servers.
func (c *Context) Values() map[string]*string {
	return map[string]*string{"cluster": &c.Cluster, "tls-cert": &c.Cert, "tls-key": &c.Key, "tls-ca": &c.CA}
}

// Validate checks c without reading its TLS files.
func (c *Context) Validate() error {
	if placement.MemberID(c.Name).Validate() != nil || c.Name == NoContext {
		return fmt.Errorf("invalid context name %.80q: must be letters, digits, '.', '_' or '-', and not %q", c.Name, NoContext)
	}
	if len(c.Servers) == 0 {
		return fmt.Errorf("the context %s has no server", c.Name)
	}
	if c.https && c.Cert == "" {
		return fmt.Errorf("the context %s has a server with https://, but no tls-cert", c.Name)
	}
	config := c.config()
	if err := config.Validate(); err != nil {
		return clientConfigError(config, err)
	}
	return nil
}

func (c *Context) config() lookupclient.Config {
	return lookupclient.Config{Servers: c.Servers, Cluster: c.Cluster, TLS: lookupclient.TLSFiles{Cert: c.Cert, Key: c.Key, CA: c.CA}}
}

// ContextFile is the user's file of contexts.
type ContextFile struct {
	Path string
	// Current is the name of the context that commands use by default, or "".
	Current  string
	Contexts []*Context

	root *yaml.Node // the mapping that Save writes, with the user's comments
}

// LoadContexts reads berth/contexts.yaml in $XDG_CONFIG_HOME or ~/.config. If there is no such file,
// the result is empty. If there is no home directory either, so is its Path.
func LoadContexts() (*ContextFile, error) {
	file := &ContextFile{root: &yaml.Node{Kind: yaml.MappingNode}}
	dir := os.Getenv("XDG_CONFIG_HOME")
	if !filepath.IsAbs(dir) { // the specification says to ignore a relative one
		home, err := os.UserHomeDir()
		if err != nil {
			return file, nil
		}
		dir = filepath.Join(home, ".config")
	}
	file.Path = filepath.Join(dir, "berth", "contexts.yaml")
	// A service's user may have inherited a home that it cannot enter.
	if _, err := os.Lstat(file.Path); err != nil {
		return file, nil
	}
	var err error
	if file.root.Content, err = readConfigFile(file.Path); err != nil {
		return nil, Usagef("cannot read the contexts in %s: %w", file.Path, err)
	}
	if err := file.parse(); err != nil {
		return nil, Usagef("%s, %w", file.Path, err)
	}
	file.root = expandAliases(file.root)
	return file, nil
}

// visitMapping calls visit for each pair of a mapping, which may be empty. It rejects a repeated key.
func visitMapping(n *yaml.Node, visit func(key, value *yaml.Node) error) error {
	n = ResolveAlias(n)
	if n.Kind != yaml.MappingNode && n.ShortTag() != "!!null" {
		return fmt.Errorf("line %d: want indented lines of KEY: VALUE", n.Line)
	}
	lines := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key := pair[0]
		if line := lines[key.Value]; line != 0 {
			return fmt.Errorf("line %d: %.80q is already set on line %d", key.Line, key.Value, line)
		}
		lines[key.Value] = key.Line
		if err := visit(key, ResolveAlias(pair[1])); err != nil {
			return err
		}
	}
	return nil
}

func (f *ContextFile) parse() error {
	return visitMapping(f.root, func(key, value *yaml.Node) error {
		switch {
		case key.Value == "contexts":
			return visitMapping(value, f.parseContext)
		case key.Value != "current":
			return fmt.Errorf("line %d: unknown key %.80q: must be current or contexts", key.Line, key.Value)
		case value.Kind != yaml.ScalarNode:
			return fmt.Errorf("line %d: current must be the name of one context", key.Line)
		case value.ShortTag() != "!!null" && value.Value != NoContext:
			f.Current = value.Value
		}
		return nil
	})
}

func (f *ContextFile) parseContext(name, settings *yaml.Node) error {
	c, flags := &Context{Name: name.Value}, pflag.NewFlagSet("", pflag.ContinueOnError)
	c.AddFlags(flags)
	server := &lenientValue{Value: flags.Lookup("server").Value, flag: flags.Lookup("server")}
	flags.Lookup("server").Value = server
	err := visitMapping(settings, func(key, value *yaml.Node) error {
		flag := flags.Lookup(key.Value)
		if flag == nil {
			return fmt.Errorf("line %d: unknown key %.80q: must be server, cluster, tls-cert, tls-key or tls-ca", key.Line, key.Value)
		}
		if err := setFromYAML(flag, value); err != nil {
			return fmt.Errorf("line %d: invalid %s: %w", key.Line, key.Value, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for _, path := range []*string{&c.Cert, &c.Key, &c.CA} {
		*path = f.resolve(*path)
	}
	c.https = server.https
	if err := c.Validate(); err != nil {
		return fmt.Errorf("line %d: %w", name.Line, err)
	}
	f.Contexts = append(f.Contexts, c)
	return nil
}

// resolve makes a path in the file independent of the working directory.
func (f *ContextFile) resolve(path string) string {
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(path, "~/") {
		return filepath.Join(home, path[1:])
	}
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(f.Path), path)
}

// Find returns the named context, or a usage error that lists the others.
func (f *ContextFile) Find(name string) (*Context, error) {
	var names []string
	for _, c := range f.Contexts {
		if c.Name == name {
			return c, nil
		}
		names = append(names, c.Name)
	}
	hint := "create it with berth context set"
	if len(names) > 0 {
		hint += ", or use one of " + strings.Join(names, ", ")
	}
	return nil, &ExitError{Status: ExitUsage, Err: fmt.Errorf("there is no context %.80q in %s", name, f.Path), Hint: hint}
}

// Use makes a context the default, or none if name is empty.
func (f *ContextFile) Use(name string) {
	f.Current = name
	setChild(f.root, "current", scalar(name))
}

// Set stores the named keys of c, which is new or from [ContextFile.Find].
func (f *ContextFile) Set(c *Context, keys []string) {
	settings := mappingChild(mappingChild(f.root, "contexts"), c.Name)
	for _, key := range keys {
		if key != "server" {
			setChild(settings, key, scalar(*c.Values()[key]))
			continue
		}
		list := &yaml.Node{Kind: yaml.SequenceNode}
		for _, address := range c.Servers {
			list.Content = append(list.Content, scalar(address))
		}
		setChild(settings, key, list)
	}
}

// Remove deletes a context.
func (f *ContextFile) Remove(name string) {
	setChild(mappingChild(f.root, "contexts"), name, nil)
	if f.Current == name {
		f.Use("")
	}
}

// scalar returns the node of a string, or nil if it is empty.
func scalar(text string) *yaml.Node {
	if text == "" {
		return nil
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
}

// setChild sets the value of a key in a mapping. A nil value removes the key.
func setChild(mapping *yaml.Node, key string, value *yaml.Node) {
	for i := 0; i < len(mapping.Content); i += 2 {
		switch {
		case mapping.Content[i].Value != key:
			continue
		case value == nil:
			mapping.Content = slices.Delete(mapping.Content, i, i+2)
		default:
			mapping.Content[i+1] = value
		}
		return
	}
	if value != nil {
		mapping.Content = append(mapping.Content, scalar(key), value)
	}
}

// mappingChild returns the mapping under a key, which it adds if necessary.
func mappingChild(mapping *yaml.Node, key string) *yaml.Node {
	for pair := range slices.Chunk(mapping.Content, 2) {
		if pair[0].Value == key && pair[1].Kind == yaml.MappingNode && len(pair[1].Content) > 0 {
			return pair[1]
		}
	}
	child := &yaml.Node{Kind: yaml.MappingNode}
	setChild(mapping, key, child)
	return child
}

// expandAliases replaces the aliases below n with copies, so that changing one context neither
// changes nor breaks another. n has passed parse, so it has no cycle.
func expandAliases(n *yaml.Node) *yaml.Node {
	c := *ResolveAlias(n)
	c.Anchor, c.Content = "", slices.Clone(c.Content)
	for i, child := range c.Content {
		c.Content[i] = expandAliases(child)
	}
	return &c
}

// Save replaces the file atomically. If it is a symbolic link, Save replaces its target.
func (f *ContextFile) Save() error {
	if f.Path == "" {
		return errors.New("cannot save the contexts: neither HOME nor XDG_CONFIG_HOME is set")
	}
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	if err := errors.Join(encoder.Encode(f.root), encoder.Close()); err != nil {
		return err
	}
	path, err := filepath.EvalSymlinks(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		path, err = f.Path, os.MkdirAll(filepath.Dir(f.Path), 0o700)
	}
	if err != nil {
		return err
	}
	temp, err := os.CreateTemp(filepath.Dir(path), ".contexts-*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(temp.Name()) }() // already gone after the rename
	_, err = temp.Write(text.Bytes())
	if err := errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return err
	}
	return os.Rename(temp.Name(), path)
}
