// The checks behind `make compat`. They are a module of their own, so that the root module gains no
// dependency and `go test ./...` does not run them.
module github.com/berth/berth/test/compat

go 1.27.0

require (
	github.com/bufbuild/protocompile v0.14.1
	github.com/klauspost/compress v1.21.1
	github.com/santhosh-tekuri/jsonschema/v6 v6.0.3
	go.yaml.in/yaml/v4 v4.0.0
	golang.org/x/exp v0.0.0-20261211212107-2c960c75c82f
	golang.org/x/mod v0.44.0
	google.golang.org/genproto/googleapis/api v0.0.0-20261221170044-6871568f69e5
	google.golang.org/protobuf v1.36.12
)

require (
	golang.org/x/sync v0.25.0 // indirect
	golang.org/x/text v0.45.0 // indirect
	golang.org/x/tools v0.54.0 // indirect
)
