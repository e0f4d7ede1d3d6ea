package cosign

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/internal/test/imagetest"
	"github.com/steppe-project/steppe/model/images/signing"
)

// signedImage is the digest that cosign 3.0.4 has signed in testdata/signatures.json, once for each format and kind of key. That file
// has what the registry then served, by path, and the public keys.
const signedImage = "sha256:24364a2f0b06fe471c948af68563bb1eda489f7a3161033b678715cc40e832be"

type fixture struct {
	imagetest.Registry
	t     *testing.T
	host  string
	files map[string]string
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t}
	data, err := os.ReadFile("testdata/signatures.json")
	if err := errors.Join(err, json.Unmarshal(data, &f.files)); err != nil {
		t.Fatal(err)
	}
	for path, body := range f.files {
		f.Files.Store(path, []byte(body))
	}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	f.host = server.Listener.Addr().String()
	return f
}

func (f *fixture) expect(repository, digest string, want error, keyNames ...string) {
	f.t.Helper()
	var keys []signing.Key
	for _, name := range keyNames {
		key, err := signing.Parse(f.files[name+".pub"])
		if err != nil {
			f.t.Fatal(err)
		}
		keys = append(keys, key)
	}
	src := registry.New(registry.Options{Host: f.host, Repository: repository, Plain: true, Transport: http.DefaultTransport})
	signer, err := Verify(f.t.Context(), src, digest, keys)
	if err != want || (signer == keys[len(keys)-1].ID) != (want == nil) {
		f.t.Errorf("%s with %v: signer %q and error %v, want %v", repository, keyNames, signer, err, want)
	}
}

func tagOf(digest string) string { return strings.Replace(digest, ":", "-", 1) }

func TestSignaturesOfCosign(t *testing.T) {
	f := newFixture(t)
	for _, format := range []string{"simple-", "bundle-"} {
		for _, key := range []string{"ours", "ed", "rsa", "p384"} {
			f.expect(format+key, signedImage, nil, "other", key)
			f.expect(format+key, signedImage, ErrWrongKey, "other")
		}
	}
	f.expect("nothing", signedImage, ErrUnsigned, "ours")
	f.expect("attestation", signedImage, ErrUnsigned, "ours")
}

func TestReferrersAPI(t *testing.T) {
	f := newFixture(t)
	index, _ := f.Files.LoadAndDelete("bundle-ours/manifests/" + tagOf(signedImage))
	f.expect("bundle-ours", signedImage, ErrUnsigned, "ours")
	f.Files.Store("bundle-ours/referrers/"+signedImage, index)
	f.expect("bundle-ours", signedImage, nil, "ours")
}

func TestSignatureOfAnotherImage(t *testing.T) {
	f := newFixture(t)
	other := imagetest.Digest([]byte("another image"))
	for repository, suffix := range map[string]string{"simple-ours": ".sig", "bundle-ours": ""} {
		f.PutManifest(repository, tagOf(other)+suffix, []byte(f.files[repository+"/manifests/"+tagOf(signedImage)+suffix]))
		f.expect(repository, other, ErrCopied, "ours")
	}
	for path, body := range f.files { // the payload is edited as well
		if strings.HasPrefix(path, "simple-ours/blobs/") {
			f.Files.Store(path, []byte(strings.ReplaceAll(body, signedImage, other)))
		}
	}
	f.expect("simple-ours", other, ErrWrongKey, "ours")
}

func TestRegistryInTroubleIsNoVerdict(t *testing.T) {
	f := newFixture(t)
	f.Down.Store(true)
	src := registry.New(registry.Options{Host: f.host, Repository: "simple-ours", Plain: true, Transport: http.DefaultTransport})
	_, err := Verify(t.Context(), src, signedImage, nil)
	if e, ok := errors.AsType[*registry.Error](err); !ok || !e.Temporary() {
		t.Errorf("error = %v, want a temporary one", err)
	}
}

func TestSignatureAmongManyAttestations(t *testing.T) {
	f := newFixture(t)
	var signed, attested manifest
	list := "/manifests/" + tagOf(signedImage)
	err := errors.Join(json.Unmarshal([]byte(f.files["bundle-ours"+list]), &signed), json.Unmarshal([]byte(f.files["attestation"+list]), &attested))
	if err != nil {
		t.Fatal(err)
	}
	for path, body := range f.files {
		if rest, ok := strings.CutPrefix(path, "attestation/"); ok {
			f.Files.Store("bundle-ours/"+rest, []byte(body))
		}
	}
	f.Files.Delete("bundle-ours" + list)
	signature, scans := signed.Manifests[:1], slices.Repeat(attested.Manifests[:1], 120)
	var pages atomic.Pointer[[][]descriptor]
	paged := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "/referrers/") {
			f.ServeHTTP(w, r)
			return
		}
		n, _ := strconv.Atoi(r.URL.Query().Get("page"))
		if n+1 < len(*pages.Load()) {
			w.Header().Set("Link", fmt.Sprintf(`<%s?page=%d>; rel="next"`, r.URL.Path, n+1))
		}
		json.NewEncoder(w).Encode(manifest{Manifests: (*pages.Load())[n]})
	}))
	defer paged.Close()
	f.host = paged.Listener.Addr().String()
	expect := func(want error, list ...[]descriptor) {
		t.Helper()
		pages.Store(&list)
		f.expect("bundle-ours", signedImage, want, "ours")
	}
	signature[0].Annotations = nil
	expect(nil, slices.Concat(signature, scans))
	expect(nil, scans, signature)
	expect(ErrCrowded, scans, signature, scans)
	signature[0].Annotations = map[string]string{predicateAnnotation: signing.SignedPredicate}
	expect(nil, scans, signature, scans)
}
