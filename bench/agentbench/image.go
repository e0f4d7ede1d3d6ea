package main

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

const (
	baseFiles     = 5000
	baseFileBytes = 20 << 10 // 100 MB in all
	container     = "docker" // as job files name the driver
)

// images is a registry on loopback with an image that sleeps, and the name for a base image of builds.
type images struct{ sleep, base string }

// sleepArg makes this program sleep. The test image contains no other program.
const sleepArg = "sleep"

// serveImages makes the images and serves them until the process ends.
func serveImages() (*images, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	server := &http.Server{Handler: registry.New(registry.Logger(log.New(io.Discard, "", 0))), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }() // ends with the process
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return nil, err
	}
	out := &images{sleep: l.Addr().String() + "/bench/sleep:1", base: l.Addr().String() + "/bench/base:1"}
	return out, push(out.sleep, map[string][]byte{"sleep": self}, v1.Config{Entrypoint: []string{"/sleep", sleepArg}})
}

// randomFiles generates files that compress by about half, as programs do.
func randomFiles() map[string][]byte {
	rng := rand.New(rand.NewPCG(1, 2))
	files := make(map[string][]byte, baseFiles)
	for i := range baseFiles {
		data := make([]byte, baseFileBytes)
		for k := range len(data) / 2 {
			data[k] = byte(rng.Uint32())
		}
		files[fmt.Sprintf("usr/lib/%d/%d.so", i%100, i)] = data
	}
	return files
}

// push makes an image of one layer and pushes it.
func push(ref string, files map[string][]byte, config v1.Config) error {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for path, data := range files {
		if err := w.WriteHeader(&tar.Header{Name: path, Mode: 0o755, Size: int64(len(data)), Typeflag: tar.TypeReg}); err != nil {
			return err
		}
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.Bytes())), nil })
	if err != nil {
		return err
	}
	image, err := mutate.AppendLayers(empty.Image, layer)
	if err != nil {
		return err
	}
	file, err := image.ConfigFile()
	if err != nil {
		return err
	}
	file = file.DeepCopy()
	file.Architecture = "amd64"
	file.OS = "linux"
	file.Config = config
	if image, err = mutate.ConfigFile(image, file); err != nil {
		return err
	}
	tag, err := name.ParseReference(ref)
	if err != nil {
		return err
	}
	return remote.Write(tag, image)
}

// run1 runs a program. Its error includes the end of the program's output.
func run1(ctx context.Context, program string, args ...string) error {
	out, err := exec.CommandContext(ctx, program, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out[max(0, len(out)-tailBytes):])
	}
	return nil
}

func median(took []time.Duration) float64 {
	slices.Sort(took)
	return float64(took[len(took)/2]) / millisecondsPerFloat
}

// prepareContainers waits for the container driver, and serves the images.
func (m *measurer) prepareContainers(ctx context.Context) error {
	ok, err := m.agent.driver(ctx, container)
	if err != nil || !ok {
		return errors.Join(errors.New("this machine runs no containers"), err)
	}
	m.images, err = serveImages()
	return err
}
