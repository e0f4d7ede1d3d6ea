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

// The performance targets for containers, and the size of the image that is pulled.
const (
	containerP50MS     = 90
	hundredContainerMS = 4000
	perContainerMB     = 0.5
	pullFiles          = 5000
	pullFileBytes      = 20 << 10 // 100 MB in all
	pullRounds         = 5
	container          = "docker" // as job files name the driver
)

// images is a registry on loopback with an image that sleeps and one of 100 MB.
type images struct{ sleep, large string }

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
	out := &images{sleep: l.Addr().String() + "/bench/sleep:1", large: l.Addr().String() + "/bench/large:1"}
	err = push(out.sleep, map[string][]byte{"sleep": self}, v1.Config{Entrypoint: []string{"/sleep", sleepArg}})
	return out, errors.Join(err, push(out.large, randomFiles(), v1.Config{}))
}

// randomFiles generates files that compress by about half, as programs do.
func randomFiles() map[string][]byte {
	rng := rand.New(rand.NewPCG(1, 2))
	files := make(map[string][]byte, pullFiles)
	for i := range pullFiles {
		data := make([]byte, pullFileBytes)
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

// containers benchmarks the container driver against podman and the last release, with the same images.
func (m *measurer) containers(ctx context.Context) error {
	if ok, err := m.prepareContainers(ctx); !ok {
		return err
	}
	for _, measure := range []func(context.Context) error{m.singleStarts, m.bursts} {
		if err := measure(ctx); err != nil {
			return err
		}
	}
	if err := m.perTask(ctx, container); err != nil {
		return err
	}
	return m.pulls(ctx)
}

// pulls pulls and unpacks 100 MB, with steppe and podman in turn.
func (m *measurer) pulls(ctx context.Context) error {
	var ours, theirs []time.Duration
	for range pullRounds {
		began := time.Now()
		if err := m.steppe(ctx, "image", "pull", m.images.large); err != nil {
			return err
		}
		ours = append(ours, time.Since(began))
		if err := m.steppe(ctx, "image", "prune", m.images.large); err != nil {
			return err
		}
		if !hasPodman() {
			continue
		}
		began = time.Now()
		if err := run1(ctx, "podman", "pull", "-q", "--tls-verify=false", m.images.large); err != nil {
			return err
		}
		theirs = append(theirs, time.Since(began))
		if err := run1(ctx, "podman", "rmi", "-f", m.images.large); err != nil {
			return err
		}
	}
	if len(theirs) == 0 {
		fmt.Printf("| pull and unpack 100 MB, p50 of %d | %.4g ms | | |\n", len(ours), median(ours))
		return nil
	}
	row(fmt.Sprintf("pull and unpack 100 MB, p50 of %d (target: podman pull)", len(ours)), median(ours), median(theirs), "ms")
	return nil
}

// steppe runs a command of the measured binary.
func (m *measurer) steppe(ctx context.Context, args ...string) error {
	return run1(ctx, m.agent.bin, append(args, "-address", m.agent.http)...)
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

// prepareContainers serves the images, and reports whether containers run here.
func (m *measurer) prepareContainers(ctx context.Context) (ok bool, err error) {
	if ok, err = m.agent.driver(ctx, container); err != nil || !ok {
		fmt.Println("| containers | not offered here | | |")
		return false, err
	}
	if m.images == nil {
		m.images, err = serveImages()
	}
	return err == nil, err
}
