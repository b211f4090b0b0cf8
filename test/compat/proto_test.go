package compat

import (
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// checkProto compares the descriptors of all .proto files. `buf breaking` does the same job, but it
// takes minutes to compile and does not compare HTTP bindings.
func checkProto(t *testing.T, release, tree *version) {
	before, after := protoFacts(t, os.DirFS(release.src)), protoFacts(t, os.DirFS(tree.src))
	expect(t, "proto", "protobuf", before, after, 1000)
	for _, name := range []string{"berth.v1", "berth.peer.v1", "berth.command.v1", "berth.snapshot.v1"} {
		if !before["package "+name] {
			t.Errorf("observed no package %s", name)
		}
	}
}

func protoFacts(t *testing.T, root fs.FS) facts {
	sources, paths := map[string]string{}, []string{}
	must(t, fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != "." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "node_modules") {
			return fs.SkipDir
		}
		if err == nil && strings.HasSuffix(path, ".proto") {
			var b []byte
			b, err = fs.ReadFile(root, path)
			if !strings.HasPrefix(string(b), "// Code generated") { // a copy in an example
				sources[path], paths = string(b), append(paths, path)
			}
		}
		return err
	}))
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(protocompile.CompositeResolver{
		&protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(sources)},
		protocompile.ResolverFunc(func(path string) (protocompile.SearchResult, error) {
			d, err := protoregistry.GlobalFiles.FindFileByPath(path)
			return protocompile.SearchResult{Desc: d}, err
		}),
	})}
	files, err := compiler.Compile(t.Context(), paths...)
	must(t, err)
	f := facts{}
	for _, file := range files {
		f.add("package %s", file.Package())
		must(t, walk.Descriptors(file, func(d protoreflect.Descriptor) error {
			switch d := d.(type) {
			case protoreflect.FieldDescriptor:
				f.add("field %s = %d: %s, JSON name %s", d.FullName(), d.Number(), fieldType(d), d.JSONName())
			case protoreflect.EnumValueDescriptor:
				f.add("enum %s has %s = %d", d.Parent().FullName(), d.Name(), d.Number())
			case protoreflect.MethodDescriptor:
				f.add("rpc %s(%s, stream %t) returns (%s, stream %t)", d.FullName(),
					d.Input().FullName(), d.IsStreamingClient(), d.Output().FullName(), d.IsStreamingServer())
				for _, r := range httpRules(t, d) {
					m := r.ProtoReflect()
					verb := m.WhichOneof(m.Descriptor().Oneofs().ByName("pattern"))
					f.add("rpc %s is bound to %s %v, body %q, response body %q",
						d.FullName(), verb.Name(), m.Get(verb), r.Body, r.ResponseBody)
				}
			default:
				f.add("%s exists", d.FullName())
			}
			return nil
		}))
	}
	return f
}

func fieldType(d protoreflect.FieldDescriptor) string {
	s := d.Kind().String()
	switch {
	case d.Message() != nil:
		s = string(d.Message().FullName())
	case d.Enum() != nil:
		s = "enum " + string(d.Enum().FullName())
	}
	switch {
	case d.IsMap():
		return "map " + s
	case d.IsList():
		return "repeated " + s
	case d.HasOptionalKeyword():
		return "optional " + s
	case d.ContainingOneof() != nil:
		return s + " in oneof " + string(d.ContainingOneof().Name())
	}
	return s
}

func httpRules(t *testing.T, d protoreflect.MethodDescriptor) []*annotations.HttpRule {
	// The compiler keeps options as dynamic messages. Encoding and decoding yields generated types.
	b, err := proto.Marshal(d.Options())
	must(t, err)
	options := &descriptorpb.MethodOptions{}
	must(t, proto.Unmarshal(b, options))
	rule := proto.GetExtension(options, annotations.E_Http).(*annotations.HttpRule)
	if rule == nil {
		return nil
	}
	return append(rule.AdditionalBindings, rule)
}
