package image

import (
	"fmt"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/test/imagetest"
	"github.com/steppe-project/steppe/plugins"
)

func signingRegistry(t *testing.T) (*imagetest.Registry, string) {
	r := &imagetest.Registry{}
	server := httptest.NewServer(r)
	t.Cleanup(server.Close)
	return r, server.Listener.Addr().String()
}

func trusting(k imagetest.Key) *plugins.ImageTrust {
	return &plugins.ImageTrust{Keys: []string{k.Public}}
}

// pulls expects a digest, or else a refusal with some words.
func pulls(t *testing.T, s *Store, r Request, want string) {
	t.Helper()
	r.Tenant = teamA
	img, err := s.Pull(t.Context(), r, nil)
	if strings.HasPrefix(want, "sha256:") {
		if n, _ := r.name(); err != nil || img.Digest != want || !img.Meets(n, r.Trust) {
			t.Fatalf("%s: %+v, %v; want %s", r.Ref, img, err, want)
		}
	} else if !Untrusted(err) || plugins.IsRecoverable(err) || !strings.Contains(err.Error(), want) {
		t.Fatalf("%s: error %v, want a refusal with %q", r.Ref, err, want)
	}
}

func TestOnlySignedImagesArePulled(t *testing.T) {
	r, host := signingRegistry(t)
	ours, other := imagetest.NewKey(), imagetest.NewKey()
	s := open(t, Options{})
	web := Request{Ref: host + "/web:1", Trust: trusting(ours)}
	first := r.Push("web", "1", tarOf(t, file{name: "first"}))
	pulls(t, s, web, "is not signed")
	if len(s.layers) > 0 {
		t.Error("an unsigned image was unpacked")
	}
	pulls(t, s, Request{Ref: web.Ref}, first) // for a namespace without the rule
	pulls(t, s, web, "is not signed")
	r.Sign("web", first, other)
	pulls(t, s, web, "none of the namespace's keys")

	t.Log("the unsigned copy on the node does not hide the signed image that the tag has by now")
	second := r.Push("web", "1", tarOf(t, file{name: "second"}))
	r.Sign("web", second, ours)
	pulls(t, s, web, second)
	pulls(t, s, Request{Ref: web.Ref, Digest: first, Trust: web.Trust}, "none of the namespace's keys")

	t.Log("the tag moves to an unsigned image")
	third := r.Push("web", "1", tarOf(t, file{name: "third"}))
	pulls(t, s, Request{Ref: web.Ref, Fresh: true, Trust: web.Trust}, "the tag was moved to it from "+second[:19])
	r.Files.Store("web/tags/list", []byte(`{"tags": ["1", "sha256-00"]}`)) // as for an attestation
	pulls(t, open(t, Options{}), web, "is not signed. To allow it")
	r.Files.Store("web/tags/list", fmt.Appendf(nil, `{"tags": ["1", "sha256-00", "sha256-%s.sig"]}`, strings.TrimPrefix(second, "sha256:")))
	pulls(t, open(t, Options{}), web, "the tag may have been moved")
	pulls(t, s, Request{Ref: web.Ref, Digest: third, Trust: &plugins.ImageTrust{Digests: []string{third}}}, third)

	t.Log("the verdict outlasts the process and the registry, but not its key")
	s.background.Wait()
	s = open(t, Options{Dir: s.o.Dir})
	pulls(t, s, Request{Ref: web.Ref, Trust: trusting(other), Digest: second}, "none of the namespace's keys")
	r.Down.Store(true)
	pulls(t, s, web, second)
	if _, err := s.Pull(t.Context(), Request{Ref: web.Ref, Trust: trusting(other)}, nil); !plugins.IsRecoverable(err) {
		t.Errorf("with another key and no registry: %v, want an error that is tried again", err)
	}
}

func TestSignatureCountsOnlyInItsRepository(t *testing.T) {
	r, host := signingRegistry(t)
	key, layer, s := imagetest.NewKey(), tarOf(t, file{name: "a"}), open(t, Options{})
	digest := r.Push("web", "1", layer)
	r.Sign("web", digest, key)
	r.Push("copy", "1", layer)
	pulls(t, s, Request{Ref: host + "/web:1", Trust: trusting(key)}, digest)
	pulls(t, s, Request{Ref: host + "/copy:1", Trust: trusting(key)}, "is not signed")
	pulls(t, s, Request{Ref: host + "/copy@" + digest, Trust: trusting(key)}, "is not signed")
}

func TestSignedIndex(t *testing.T) {
	r, host := signingRegistry(t)
	key := imagetest.NewKey()
	for _, signed := range []string{"index", "mine", "foreign"} {
		digests := map[string]string{"mine": r.Push(signed, "a", tarOf(t, file{name: "a"})), "foreign": r.Push(signed, "b", tarOf(t, file{name: "b"}))}
		digests["index"] = r.PutManifest(signed, "1", fmt.Appendf(nil, `{"manifests": [{"digest": %q, "platform": {"os": "linux", "architecture": "sparc"}},
			{"digest": %q, "platform": {"os": "linux", "architecture": %q}}]}`, digests["foreign"], digests["mine"], runtime.GOARCH))
		r.Sign(signed, digests[signed], key)
		want := digests["index"]
		if signed == "foreign" {
			want = "is not signed"
		}
		request := Request{Ref: host + "/" + signed + ":1", Trust: trusting(key)}
		pulls(t, open(t, Options{}), request, want)
		cached := open(t, Options{})
		pulls(t, cached, Request{Ref: request.Ref}, digests["index"])
		pulls(t, cached, request, want)
	}
}

func TestSignatureIsSoughtInMirrorAndRegistry(t *testing.T) {
	origin, host := signingRegistry(t)
	mirror, mirrorHost := signingRegistry(t)
	key, layer := imagetest.NewKey(), tarOf(t, file{name: "a"})
	options := Options{Registries: map[string]Registry{host: {Mirrors: []string{mirrorHost}}}}
	request := Request{Ref: host + "/web:1", Trust: trusting(key)}
	digest := origin.Push("web", "1", layer)
	mirror.Push("web", "1", tarOf(t, file{name: "planted"}))
	pulls(t, open(t, options), request, "is not signed")
	origin.Sign("web", digest, key)
	pulls(t, open(t, options), request, digest)
	origin.Down.Store(true)
	_, err := open(t, options).Pull(t.Context(), request, nil)
	verdict, _, _ := strings.Cut(fmt.Sprint(err), string(errtext.MirrorsVerdict))
	if !strings.Contains(verdict, "is not signed") || !errtext.UnknownToMirror(err) || !plugins.IsRecoverable(err) {
		t.Errorf("with only the mirror: %v; want its verdict first, which fails an update while a start is tried again", err)
	}
	mirror.Sign("web", mirror.Push("web", "1", layer), key)
	pulls(t, open(t, options), request, digest)
}

func TestLoadedImageIsNotSigned(t *testing.T) {
	s, layer := open(t, Options{}), tarOf(t, file{name: "a"})
	loaded, err := s.Load(t.Context(), dockerArchive(t, "localhost/web:1", layer, layer))
	if err != nil {
		t.Fatal(err)
	}
	pulls(t, s, Request{Ref: "localhost/web:1", Trust: trusting(imagetest.NewKey())}, "an image from an archive has no signature")
	pulls(t, s, Request{Ref: "localhost/web:1", Trust: &plugins.ImageTrust{Digests: []string{loaded[0].Digest}}}, loaded[0].Digest)
}
