//go:build linux

package deploytest

import (
	"io"
	"log"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// startRegistry serves the images that the manual names. The virtual machine pulls from it in place
// of example.com and registry.example.com.
func startRegistry(t *testing.T) {
	listener, err := net.Listen("tcp", gateway.String()+":5000")
	check(t, err)
	server := &http.Server{Handler: registry.New(registry.Logger(log.New(io.Discard, "", 0)))}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	push := func(tag string, image remote.Taggable) {
		ref, err := name.ParseReference(listener.Addr().String()+"/"+tag, name.Insecure)
		check(t, err)
		check(t, remote.Push(ref, image, remote.WithTransport(&http.Transport{})))
	}

	platforms, berth := distImage(t)
	for _, tag := range []string{"berth:previous", "berth:test", "berth:latest"} {
		push(tag, platforms)
	}
	layerOf := func(program string) v1.Layer {
		archive := filepath.Join(t.TempDir(), "layer.tar")
		must(t, exec.Command("tar", "-cf", archive, "--mode=755", "--transform=s,^,usr/bin/,", "-C", filepath.Dir(program), filepath.Base(program)))
		layer, err := tarball.LayerFromFile(archive, tarball.WithMediaType(types.OCILayer))
		check(t, err)
		return layer
	}
	// These images name no user, so they would run as root.
	derive := func(base v1.Image, layer v1.Layer, config v1.Config) v1.Image {
		image, err := mutate.AppendLayers(base, layer)
		check(t, err)
		image, err = mutate.Config(image, config)
		check(t, err)
		return image
	}
	blank := mutate.MediaType(empty.Image, types.OCIManifestSchema1)
	service := layerOf(buildService(t))
	push("wallet:1.0", derive(blank, layerOf(walletBinary()), v1.Config{Entrypoint: []string{"/usr/bin/wallet"}}))
	push("pause:latest", derive(blank, service, v1.Config{Entrypoint: []string{"/usr/bin/node"}}))
	push("tickets:1.0", derive(berth, service, v1.Config{Env: []string{"PATH=/usr/bin"}}))
	push("shop:latest", derive(berth, service, v1.Config{
		Entrypoint: []string{"/usr/bin/berth", "host", "--name", "shop-1", "--kinds", "cart", "--run-dir", "/run/members"},
		Env:        []string{"BERTH_SERVER=berth:7420", "BERTH_TLS_CERT=/tls/tls.crt", "BERTH_TLS_KEY=/tls/tls.key", "BERTH_TLS_CA=/trust/ca.crt"},
	}))
}
