// Package gateway turns JSON over HTTP into calls of the API. It is generated from lookupclient/apiv1/berth.proto, and apart from
// apiv1 so that clients do not link it.
package gateway
