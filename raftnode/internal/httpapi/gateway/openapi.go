package gateway

import _ "embed"

// OpenAPI is the OpenAPI 3.1 document of the JSON API. `make gen` generates it from berth.proto.
//
//go:embed berth.openapi.json
var OpenAPI string
