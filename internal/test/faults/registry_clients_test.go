package faults

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/images"
)

var pushMB = flag.Int("push-mb", 1024, "the size of the image that BenchmarkPush pushes")

// outside returns a command that runs beside the machines, and knows and trusts the registry's host name.
func (s *registrySite) outside(script string, args ...string) *exec.Cmd {
	hosts := s.file("hosts", s.all[len(s.all)-1].Addr+" "+registryHost+"\n")
	cmd := exec.CommandContext(s.t.Context(), "nsenter", append([]string{"--net=/run/netns/" + s.space("hub"), "unshare", "--mount",
		"sh", "-ec", `mount --bind "$0" /etc/hosts; ` + script, hosts}, args...)...)
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), "SSL_CERT_FILE="+s.file("ca.pem", s.server.succeeds("ingress", "authority")),
		"REGISTRY_AUTH_FILE="+filepath.Join(s.dir, "auth.json"), "TOKEN="+s.rootToken(), "HOST="+registryHost)
	return cmd
}

func (s *registrySite) runOutside(script string, args ...string) string {
	s.t.Helper()
	out, err := s.outside(script, args...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// TestRegistryClients has the specification's tests, skopeo and podman use the registry's route.
func TestRegistryClients(t *testing.T) {
	tier.Accept(t, tier.Root, "skopeo", "podman")
	suite := must(tier.Command("go", "-C", "compat/registry", "tool", "-n", "conformance").Output())
	program := guestProgram(t)
	s := newRegistrySite(t, 3)
	// The specification leaves SHA-512 and the deletion of blobs to the registry.
	out := s.runOutside(`OCI_REGISTRY=$HOST OCI_REPO1=staging/one OCI_REPO2=staging/two OCI_USERNAME=ci OCI_PASSWORD=$TOKEN OCI_DATA_SHA512=false `+
		`OCI_API_BLOBS_DELETE=false OCI_API_BLOBS_UPLOAD_CANCEL=true OCI_API_BLOBS_DIGEST_HEADER=true OCI_API_MANIFESTS_DIGEST_HEADER=true "$1"`,
		strings.TrimSpace(string(suite)))
	_, result, passed := strings.Cut(out, "OCI Conformance Result: Pass")
	if !passed {
		t.Fatal(out)
	}
	t.Log(result)

	digest := s.client(s.server, s.rootToken()).push("staging/shop", "1", program, "one")
	out = s.runOutside(`echo "$TOKEN" | skopeo login -u ci --password-stdin $HOST
		skopeo copy -q --all --preserve-digests docker://$HOST/staging/shop:1 dir:copy
		skopeo copy -q --all --preserve-digests dir:copy docker://$HOST/production/shop:1
		skopeo inspect --format '{{.Digest}}' docker://$HOST/production/shop:1
		podman() { command podman --root "$PWD/podman" --runroot "$PWD/run" --storage-driver vfs --events-backend none "$@"; }
		podman pull -q $HOST/production/shop:1
		podman push -q --format v2s2 $HOST/production/shop:1 $HOST/production/shop:2`)
	if !strings.Contains(out, digest) {
		t.Errorf("the copy is not %s: %s", digest, out)
	}
	s.server.succeeds("run", "-namespace", "production", "-name", "shop", "-e", "STAGE=live", registryHost+"/production/shop:2")
	s.runs("production", "shop", "one", "live")
}

// writeLayout writes an OCI layout with an image of four new layers, which cannot be compressed.
func writeLayout(dir string, megabytes int) {
	must(0, os.RemoveAll(dir))
	blobs := filepath.Join(dir, "blobs", "sha256")
	must(0, os.MkdirAll(blobs, 0o755))
	put := func(mediaType string, data []byte) jsonObject {
		must(0, os.WriteFile(filepath.Join(blobs, strings.TrimPrefix(images.DigestOf(data), "sha256:")), data, 0o600))
		return descriptorOf(mediaType, data)
	}
	var layers []jsonObject
	for range 4 {
		data := make([]byte, megabytes<<20/4)
		must(io.ReadFull(rand.Reader, data))
		copy(data, "\x1f\x8b\x08") // skopeo compresses what does not begin like gzip
		layers = append(layers, put("application/vnd.oci.image.layer.v1.tar+gzip", data))
	}
	manifest := put(manifestType, must(json.Marshal(jsonObject{
		"schemaVersion": 2, "mediaType": manifestType, "layers": layers, "config": put("application/vnd.oci.image.config.v1+json", []byte(`{"os":"linux"}`)),
	})))
	must(0, os.WriteFile(filepath.Join(dir, "index.json"), must(json.Marshal(jsonObject{"schemaVersion": 2, "manifests": []any{manifest}})), 0o600))
	must(0, os.WriteFile(filepath.Join(dir, "oci-layout"), []byte(`{"imageLayoutVersion": "1.0.0"}`), 0o600))
}

func (s *registrySite) timePush(to string) float64 {
	cmd := s.outside(`skopeo copy -q --dest-tls-verify=false --dest-creds "ci:$TOKEN" oci:layout "docker://$1"`, to)
	cmd.Stderr = os.Stderr
	syscall.Sync() // what was written before must not slow this down
	began := time.Now()
	must(0, cmd.Run())
	return time.Since(began).Seconds()
}

// BenchmarkPush has skopeo push the same image to docker-registry and to an agent. Both use TLS.
func BenchmarkPush(b *testing.B) {
	one := newRegistrySite(b, 1)
	one.runOutside(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=peer -keyout peer.key -out peer.pem`)
	peerAddress := one.server.Addr + ":5000"
	// docker-registry would read REGISTRY_AUTH_FILE as a setting.
	const serve = `exec nsenter --net="/run/netns/$1" env -u REGISTRY_AUTH_FILE docker-registry serve "$2" >peer.log 2>&1`
	peer := one.outside(serve, one.space(one.server.Name), one.file("peer.yml", fmt.Sprintf(
		"version: 0.1\nstorage: {filesystem: {rootdirectory: peer}}\nhttp: {addr: %q, tls: {certificate: peer.pem, key: peer.key}}\n", peerAddress)))
	must(0, peer.Start())
	b.Cleanup(func() { _ = peer.Wait() }) // it is killed
	one.Await("docker-registry listens", Patience, func() error { return one.outside(`grep -q "listening on" peer.log`).Run() })
	figures := map[string][]float64{}
	for b.Loop() {
		for unit, host := range map[string]string{"s/peer": peerAddress, "s/agent": one.server.Addr + ":4646"} {
			writeLayout(filepath.Join(one.dir, "layout"), *pushMB)
			figures[unit] = append(figures[unit], one.timePush(host+"/staging/large:1"))
		}
	}
	for unit, values := range figures {
		b.ReportMetric(middle(values), unit)
	}
}
