// Command protogen generates Go code and the OpenAPI document from the project's .proto files. It
// needs only the Go toolchain: the compiler is a library and the plugins are tools of this module.
// All are pinned in its go.mod, so the output is identical on every machine. The plugin for grains
// is a tool of the protoactor-go adapter's module, so that it has the framework's version.
//
//	go -C .ci/tools run ./protogen
package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/bufbuild/protocompile"
	_ "google.golang.org/genproto/googleapis/api/annotations" // google/api/annotations.proto and http.proto, by registration
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

const module = "github.com/berth/berth"

// job is a .proto file and the plugins to run on it.
type job struct {
	file    string
	plugins []plugin
}

type plugin struct {
	tool, options string
	// If dir is set, the output goes to dir instead of next to the .proto file.
	dir string
	// If edit is set, it changes the output before it is written.
	edit func(content string) (string, error)
	// home is the directory of the module that pins the tool, if that is not this module.
	home string
}

var (
	messages = plugin{tool: "protoc-gen-go", options: "module=" + module}
	services = plugin{tool: "protoc-gen-go-grpc", options: "module=" + module}
	gateway  = plugin{tool: "protoc-gen-grpc-gateway", options: "module=" + module + ",standalone=true", dir: "raftnode/internal/gateway", edit: renamePackage("gateway")}
	openAPI  = plugin{tool: "protoc-gen-openapiv3", dir: "raftnode/internal/gateway", edit: completeOpenAPI}
	grains   = plugin{tool: "protoc-gen-go-grain", options: "module=" + module, home: "lookupclient/protoactor"}
)

var jobs = []job{
	{"snapshot/snapshotpb/snapshot.proto", []plugin{messages}},
	{"fsm/commandpb/command.proto", []plugin{messages}},
	{"raftnode/internal/peerv1/peer.proto", []plugin{messages, services}},
	{"lookupclient/apiv1/berth.proto", []plugin{messages, services, gateway, openAPI}},
	{"lookupclient/protoactor/example/counter/counter.proto", []plugin{messages, grains}},
}

func main() {
	log.SetFlags(0)
	log.SetPrefix("protogen: ")
	root, err := filepath.Abs("../..")
	if err != nil {
		log.Fatal(err)
	}
	for _, j := range jobs {
		if _, err := os.Stat(filepath.Join(root, j.file)); os.IsNotExist(err) {
			continue
		}
		if err := j.run(root); err != nil {
			log.Fatalf("%s: %v", j.file, err)
		}
	}
}

func (j job) run(root string) error {
	compiler := protocompile.Compiler{
		Resolver: protocompile.CompositeResolver{
			&protocompile.SourceResolver{ImportPaths: []string{root}},
			protocompile.ResolverFunc(func(path string) (protocompile.SearchResult, error) {
				d, err := protoregistry.GlobalFiles.FindFileByPath(path)
				return protocompile.SearchResult{Desc: d}, err
			}),
		},
		SourceInfoMode: protocompile.SourceInfoStandard,
	}
	files, err := compiler.Compile(context.Background(), j.file)
	if err != nil {
		return err
	}
	request := &pluginpb.CodeGeneratorRequest{FileToGenerate: []string{j.file}}
	addFile(request, files[0], map[string]bool{})
	for _, p := range j.plugins {
		if err := p.run(root, request); err != nil {
			return fmt.Errorf("%s: %w", p.tool, err)
		}
	}
	return nil
}

// addFile adds f to the request after its transitive imports. It adds each file once.
func addFile(request *pluginpb.CodeGeneratorRequest, f protoreflect.FileDescriptor, seen map[string]bool) {
	if seen[f.Path()] {
		return
	}
	seen[f.Path()] = true
	for i := range f.Imports().Len() {
		addFile(request, f.Imports().Get(i).FileDescriptor, seen)
	}
	var fd *descriptorpb.FileDescriptorProto
	if r, ok := f.(interface {
		FileDescriptorProto() *descriptorpb.FileDescriptorProto
	}); ok {
		fd = r.FileDescriptorProto()
	} else {
		fd = protodesc.ToFileDescriptorProto(f)
	}
	// The compiler leaves custom options as dynamic messages. A round trip through the wire format
	// converts them to the generated types.
	b, err := proto.Marshal(fd)
	if err != nil {
		log.Fatal(err)
	}
	fd = &descriptorpb.FileDescriptorProto{}
	if err := proto.Unmarshal(b, fd); err != nil {
		log.Fatal(err)
	}
	request.ProtoFile = append(request.ProtoFile, fd)
}

func (p plugin) run(root string, request *pluginpb.CodeGeneratorRequest) error {
	request.Parameter = proto.String(p.options)
	in, err := proto.Marshal(request)
	if err != nil {
		return err
	}
	cmd := exec.Command("go", "tool", p.tool)
	if p.home != "" {
		cmd.Dir = filepath.Join(root, p.home)
	}
	cmd.Stdin = bytes.NewReader(in)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return err
	}
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(out, &response); err != nil {
		return err
	}
	if response.Error != nil {
		return fmt.Errorf("%s", *response.Error)
	}
	for _, f := range response.File {
		if err := p.write(root, f.GetName(), f.GetContent()); err != nil {
			return err
		}
	}
	return nil
}

func (p plugin) write(root, name, content string) error {
	if p.dir != "" {
		name = filepath.Join(p.dir, filepath.Base(name))
	}
	if p.edit != nil {
		var err error
		if content, err = p.edit(content); err != nil {
			return err
		}
	}
	path := filepath.Join(root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(content), 0o644)
}

// renamePackage returns an edit that changes the package clause of a Go file.
func renamePackage(name string) func(string) (string, error) {
	return func(content string) (string, error) {
		before, after, _ := strings.Cut(content, "\npackage ")
		_, rest, _ := strings.Cut(after, "\n")
		return before + "\npackage " + name + "\n" + rest, nil
	}
}
