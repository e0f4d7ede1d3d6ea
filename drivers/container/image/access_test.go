package image

import (
	"bytes"
	"errors"
	"net/http"
	"strings"
	"testing"
)

var teamA, teamB = &Tenant{Namespace: "a"}, &Tenant{Namespace: "b"}

var login = &Auth{Username: "b", Password: "secret"}

// privateImage is in a registry that asks for login.
func privateImage(t *testing.T, layer []byte) (h *hub, ref string, img *built) {
	h = newHub(t, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if _, password, _ := r.BasicAuth(); password != login.Password && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
				w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			next.ServeHTTP(w, r)
		})
	})
	img = build(t, packings["gzip"], nil, layer)
	return h, h.push(t, "private", "1", img), img
}

func dockerArchive(t *testing.T, name string, claimed, layer []byte) *bytes.Reader {
	config := encode(t, object{"os": "linux", "architecture": runnable()[0].arch, "rootfs": object{"type": "layers", "diff_ids": []string{digestOf(claimed)}}})
	return bytes.NewReader(tarOf(t, file{name: "layer.tar", body: string(layer)}, file{name: "c.json", body: string(config)},
		file{name: "manifest.json", body: `[{"Config": "c.json", "RepoTags": ["` + name + `"], "Layers": ["layer.tar"]}]`}))
}

func TestPrivateImageServesThoseWhoCanPullIt(t *testing.T) {
	layer := tarOf(t, file{name: "secret", body: "b"})
	h, ref, img := privateImage(t, layer)
	s := open(t, Options{})
	if _, err := s.Pull(t.Context(), Request{Ref: ref, Auth: login, Tenant: teamB}, nil); err != nil {
		t.Fatal(err)
	}
	// Another registry knows the image's digests, and has none of its layers.
	other := newHub(t, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if data := img.blobs[r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:]]; r.Method == http.MethodGet && data != nil && data[0] != '{' {
				http.NotFound(w, r)
				return
			}
			next.ServeHTTP(w, r)
		})
	})
	for _, name := range []string{ref, img.digest(), h.host + "/private@" + img.digest(), other.push(t, "copy", "1", img)} {
		if _, err := s.Pull(t.Context(), Request{Ref: name, Tenant: teamA}, nil); err == nil {
			t.Errorf("%s serves another namespace", name)
		}
	}
	if _, err := s.LoadOwn(t.Context(), dockerArchive(t, "x", layer, tarOf(t)), "x", *teamA); err == nil {
		t.Error("an archive got a layer by naming its digest")
	}
	if _, err := s.Pull(t.Context(), Request{Ref: ref, Auth: login, Tenant: teamA}, nil); err != nil {
		t.Fatal(err)
	}
	h.Close()
	s.background.Wait()
	restarted := open(t, Options{Dir: s.o.Dir})
	for _, tenant := range []*Tenant{teamA, teamB} {
		if _, err := restarted.Pull(t.Context(), Request{Ref: ref, Tenant: tenant}, nil); err != nil {
			t.Errorf("%+v without the registry: %v", tenant, err)
		}
	}
}

func TestPublicImageServesAll(t *testing.T) {
	h, s := newHub(t, nil), open(t, Options{})
	ref := h.push(t, "public", "1", build(t, packings["gzip"], nil, tarOf(t, file{name: "a"})))
	if _, err := s.Pull(t.Context(), Request{Ref: ref, Tenant: teamB}, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Pull(t.Context(), Request{Ref: ref, Tenant: teamA, Local: true}, nil); err != nil {
		t.Error(err)
	}
}

func TestTaskArchiveServesThatTask(t *testing.T) {
	s, layer := open(t, Options{}), tarOf(t, file{name: "a"})
	for range 2 {
		img, err := s.LoadOwn(t.Context(), dockerArchive(t, "redis", layer, layer), "redis", *teamA)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Find("redis"); !errors.Is(err, ErrNotFound) {
			t.Errorf("the archive named an image for the node: %v", err)
		}
		if _, err := s.Pull(t.Context(), Request{Ref: img.Digest, Tenant: teamB}, nil); err == nil {
			t.Error("its digest serves another namespace")
		}
	}
}

func TestImageFromBeforeOwners(t *testing.T) {
	_, ref, img := privateImage(t, tarOf(t, file{name: "a"}))
	s := open(t, Options{})
	if _, err := s.Pull(t.Context(), Request{Ref: ref, Auth: login}, nil); err != nil {
		t.Fatal(err)
	}
	s.background.Wait()
	s.images[img.digest()].audience = audience{}
	serves := func(tenant *Tenant) bool {
		_, err := s.Pull(t.Context(), Request{Ref: ref, Tenant: tenant}, nil)
		return err == nil
	}
	if serves(teamB) {
		t.Error("it serves a namespace that has not used it")
	}
	if err := s.Keep(img.digest(), teamB.Namespace); err != nil {
		t.Fatal(err)
	}
	if !serves(teamB) || serves(teamA) {
		t.Error("it must serve the namespace whose task runs it, and no other")
	}
}

func TestLaterNamespaceOfTheNameGetsNoPrivateImage(t *testing.T) {
	_, ref, _ := privateImage(t, tarOf(t, file{name: "secret", body: "b"}))
	s := open(t, Options{})
	if _, err := s.Pull(t.Context(), Request{Ref: ref, Auth: login, Tenant: &Tenant{Namespace: "b", Index: 7}}, nil); err != nil {
		t.Fatal(err)
	}
	for index, want := range map[uint64]bool{7: true, 0: true, 9: false} {
		if _, err := s.Pull(t.Context(), Request{Ref: ref, Tenant: &Tenant{Namespace: "b", Index: index}}, nil); (err == nil) != want {
			t.Errorf("index %d: %v, want access: %v", index, err, want)
		}
	}
	if !(Tenant{Namespace: "b", Index: 7}).is("b") {
		t.Error("a record of an older version no longer counts")
	}
}
