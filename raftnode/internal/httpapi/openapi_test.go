package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/httpapi/gateway"
)

type object = map[string]any

// openAPI is a parsed OpenAPI document.
type openAPI object

func parseOpenAPI(t *testing.T) (d openAPI) {
	if err := json.Unmarshal([]byte(gateway.OpenAPI), &d); err != nil {
		t.Fatal(err)
	}
	return d
}

// at returns the object that names lead to from o, and follows references on the way.
func (d openAPI) at(o object, names ...string) object {
	if ref, ok := o["$ref"].(string); ok {
		o = d.at(d, strings.Split(ref, "/")[1:]...)
	}
	if len(names) == 0 {
		return o
	}
	next, _ := o[names[0]].(object)
	return d.at(next, names[1:]...)
}

// check validates v against schema. Unlike JSON Schema, it rejects undeclared properties.
func (d openAPI) check(schema object, v any) error {
	schema = d.at(schema)
	if options, ok := schema["anyOf"].([]any); ok && slices.ContainsFunc(options, func(o any) bool { return d.check(o.(object), v) == nil }) {
		return nil
	}
	var types []any
	switch v := v.(type) {
	case bool:
		types = []any{"boolean"}
	case float64:
		types = []any{"number", "integer"}
	case string:
		types = []any{"string"}
		if values, ok := schema["enum"].([]any); ok && !slices.Contains(values, any(v)) {
			return fmt.Errorf("%q is not in %v", v, values)
		}
	case []any:
		types = []any{"array"}
		for _, item := range v {
			if err := d.check(d.at(schema, "items"), item); err != nil {
				return err
			}
		}
	case object:
		types = []any{"object"}
		for name, value := range v {
			property := d.at(schema, "properties", name)
			if property == nil {
				property = d.at(schema, "additionalProperties")
			}
			if err := d.check(property, value); err != nil && schema["additionalProperties"] != true {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	if !slices.Contains(types, schema["type"]) {
		return fmt.Errorf("%v does not have the type %v", v, schema["type"])
	}
	return nil
}

// sample returns a value of schema that has every property.
func (d openAPI) sample(schema object) any {
	schema = d.at(schema)
	if values, ok := schema["enum"].([]any); ok {
		return values[len(values)-1]
	}
	switch schema["type"] {
	case "boolean":
		return true
	case "integer", "number":
		return 1
	case "array":
		return []any{d.sample(d.at(schema, "items"))}
	case "object":
		out := object{}
		for name := range d.at(schema, "properties") {
			out[name] = d.sample(d.at(schema, "properties", name))
		}
		return out
	}
	if schema["format"] == "uint64" {
		return "1"
	}
	return "1s" // valid both as text and as a duration
}

// fillingConn responds with messages that have every field set. If err is set, a call fails with
// it, and so does a stream after its messages.
type fillingConn struct {
	grpc.ClientStream
	messages int // left in the stream
	err      error
}

func (c *fillingConn) Invoke(_ context.Context, _ string, _, resp any, _ ...grpc.CallOption) error {
	fillAll(resp.(proto.Message).ProtoReflect())
	return c.err
}

func (c *fillingConn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return c, nil
}

func (c *fillingConn) SendMsg(any) error            { return nil }
func (c *fillingConn) CloseSend() error             { return nil }
func (c *fillingConn) Header() (metadata.MD, error) { return nil, nil }

func (c *fillingConn) RecvMsg(m any) error {
	switch c.messages--; {
	case c.messages >= 0:
		fillAll(m.(proto.Message).ProtoReflect())
		return nil
	case c.err != nil:
		return c.err
	}
	return io.EOF
}

func fillAll(m protoreflect.Message) {
	value := func(f protoreflect.FieldDescriptor, v protoreflect.Value) protoreflect.Value {
		switch x := v.Interface().(type) {
		case protoreflect.Message:
			fillAll(x)
			return v
		case protoreflect.EnumNumber:
			return protoreflect.ValueOfEnum(f.Enum().Values().Get(f.Enum().Values().Len() - 1).Number())
		}
		samples := []any{true, "x", []byte("x"), int32(1), int64(1), uint32(1), uint64(1), 0.5}
		i := slices.IndexFunc(samples, func(s any) bool { return fmt.Sprintf("%T", s) == fmt.Sprintf("%T", v.Interface()) })
		return protoreflect.ValueOf(samples[i])
	}
	for i := range m.Descriptor().Fields().Len() {
		switch f := m.Descriptor().Fields().Get(i); {
		case f.IsMap():
			entries := m.Mutable(f).Map()
			entries.Set(protoreflect.ValueOfString("x").MapKey(), value(f.MapValue(), entries.NewValue()))
		case f.IsList():
			list := m.Mutable(f).List()
			list.Append(value(f, list.NewElement()))
		default:
			m.Set(f, value(f, m.NewField(f)))
		}
	}
}

// The gateway accepts every parameter and property that the document lists, and the document
// describes every field of every response and error.
func TestOpenAPI_MatchesGateway(t *testing.T) {
	d := parseOpenAPI(t)
	failure := apiv1.Status(apiv1.ReasonOverloaded, "busy", map[string]string{"a": "b"}, time.Second).Err()
	for _, b := range httpBindings() {
		path := strings.ReplaceAll(b.path, "=**", "")
		operation := d.at(d, "paths", path, strings.ToLower(b.verb))
		if operation == nil {
			t.Errorf("%s %s is missing; run make gen", b.verb, path)
			continue
		}
		target, query := regexp.MustCompile(`\{\w+\}`).ReplaceAllString(path, "1"), url.Values{}
		parameters, _ := operation["parameters"].([]any)
		for _, p := range parameters {
			if p := p.(object); p["in"] == "query" {
				addParameters(query, p["name"].(string), d.sample(d.at(p, "schema")))
			}
		}
		var body []byte
		if b.hasBody {
			body, _ = json.Marshal(d.sample(d.at(operation, "requestBody", "content", "application/json", "schema")))
		}
		for _, conn := range []fillingConn{{messages: 1}, {err: failure}, {messages: 1, err: failure}} {
			api, err := newJSONAPI(&conn)
			if err != nil {
				t.Fatal(err)
			}
			want := "200"
			if conn.err != nil && (conn.messages == 0 || !b.method.IsStreamingServer()) {
				want = "default"
			}
			w := httptest.NewRecorder()
			api.ServeHTTP(w, httptest.NewRequest(b.verb, target+"?"+query.Encode(), strings.NewReader(string(body))))
			if (w.Code == 200) != (want == "200") || w.Body.Len() == 0 {
				t.Errorf("%s %s: status %d, want %s: %s", b.verb, path, w.Code, want, w.Body)
			}
			schema := d.at(operation, "responses", want, "content", w.Header().Get("Content-Type"), "schema")
			for line := range strings.Lines(w.Body.String()) {
				var v any
				err := json.Unmarshal([]byte(line), &v)
				if err = errors.Join(err, d.check(schema, v)); err != nil {
					t.Errorf("%s %s, response %s: %v", b.verb, path, want, err)
				}
			}
		}
	}
}

func TestOpenAPI_CheckRejectsOtherJSON(t *testing.T) {
	d := parseOpenAPI(t)
	for _, bad := range []object{{"epoch": 1.0}, {"phase": "settled"}, {"owner": "a"}, {"draining": "true"}} {
		if d.check(d.at(d, "components", "schemas", "berth.v1.Placement"), bad) == nil {
			t.Errorf("%v passes as a placement", bad)
		}
	}
}

// Linters require a server and a security requirement. The certificate is optional.
func TestOpenAPI_ServerAndSecurity(t *testing.T) {
	d := parseOpenAPI(t)
	got := fmt.Sprint(d.at(d, "components", "securitySchemes", "clientCertificate")["type"], d["security"])
	if want := "mutualTLS[map[clientCertificate:[]] map[]]"; got != want || d["servers"] == nil {
		t.Errorf("got security %s and servers %v, want %s and a server", got, d["servers"], want)
	}
}
