// Package imagetest is a registry for tests, which counts what it sends and signs images as cosign does.
package imagetest

import (
	"archive/tar"
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
)

// Registry is an http.Handler. Its zero value is empty.
type Registry struct {
	// Files has the body for each path below /v2/, as a []byte.
	Files sync.Map
	// Sent counts the bytes of all bodies.
	Sent atomic.Int64
	// Down makes every request fail for a long time.
	Down atomic.Bool
}

// ServeHTTP implements http.Handler.
func (r *Registry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	body, found := r.Files.Load(strings.TrimPrefix(req.URL.Path, "/v2/"))
	switch {
	case r.Down.Load():
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusServiceUnavailable)
	case !found:
		w.WriteHeader(http.StatusNotFound)
	case req.Method == http.MethodHead:
		w.Header().Set("Docker-Content-Digest", Digest(body.([]byte)))
	default:
		r.Sent.Add(int64(len(body.([]byte))))
		_, _ = w.Write(body.([]byte)) // the client reports a broken connection
	}
}

// Digest returns the digest of a blob or manifest.
func Digest(data []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(data)) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Layer returns a layer with one executable file.
func Layer(name string, content []byte) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	must(0, w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content)), Mode: 0o755}))
	must(w.Write(content))
	must(0, w.Close())
	return b.Bytes()
}

// blob stores a blob, and returns the fields of its descriptor.
func (r *Registry) blob(repository, mediaType string, data []byte) string {
	r.Files.Store(repository+"/blobs/"+Digest(data), data)
	return fmt.Sprintf(`"mediaType":%q,"digest":%q,"size":%d`, mediaType, Digest(data), len(data))
}

// PutManifest stores a manifest under a tag and its digest, which it returns.
func (r *Registry) PutManifest(repository, tag string, manifest []byte) string {
	r.Files.Store(repository+"/manifests/"+tag, manifest)
	r.Files.Store(repository+"/manifests/"+Digest(manifest), manifest)
	return Digest(manifest)
}

// Push stores an image of uncompressed layers, and returns its digest.
func (r *Registry) Push(repository, tag string, layers ...[]byte) string {
	var diffs, described []string
	for _, l := range layers {
		diffs = append(diffs, fmt.Sprintf("%q", Digest(l)))
		described = append(described, "{"+r.blob(repository, "application/vnd.oci.image.layer.v1.tar", l)+"}")
	}
	config := fmt.Appendf(nil, `{"os":"linux","architecture":%q,"rootfs":{"type":"layers","diff_ids":[%s]}}`, runtime.GOARCH, strings.Join(diffs, ","))
	return r.PutManifest(repository, tag, fmt.Appendf(nil, `{"schemaVersion":2,"config":{%s},"layers":[%s]}`,
		r.blob(repository, "application/vnd.oci.image.config.v1+json", config), strings.Join(described, ",")))
}

// Key is a key pair.
type Key struct {
	// Public is in PEM form.
	Public  string
	private *ecdsa.PrivateKey
}

// NewKey makes a key of cosign's default kind.
func NewKey() Key {
	private := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	public := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(private.Public()))})
	return Key{Public: string(public), private: private}
}

// Sign replaces the signatures of a digest with one in the format of simple signing.
func (r *Registry) Sign(repository, digest string, k Key) {
	payload := fmt.Appendf(nil, `{"critical":{"image":{"docker-manifest-digest":%q},"type":"cosign container image signature"}}`, digest)
	sum := sha256.Sum256(payload)
	signature := base64.StdEncoding.EncodeToString(must(ecdsa.SignASN1(rand.Reader, k.private, sum[:])))
	r.PutManifest(repository, strings.Replace(digest, ":", "-", 1)+".sig",
		fmt.Appendf(nil, `{"schemaVersion":2,"layers":[{%s,"annotations":{"dev.cosignproject.cosign/signature":%q}}]}`,
			r.blob(repository, "application/vnd.dev.cosign.simplesigning.v1+json", payload), signature))
}
