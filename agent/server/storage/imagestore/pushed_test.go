package imagestore

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

func pushedWorld(t *testing.T) *world {
	w := newWorld(t)
	w.log.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}})
	return w
}

// pushed records a manifest as of the log's time, which is longer ago than any grace, and returns its key.
func (w *world) pushed(namespace, content string, about images.Pushed, names ...string) string {
	put := &fsm.PutImage{
		Digest: digestOf(content), Names: names, Blobs: []images.Blob{{Digest: digestOf(content)}}, NodeID: "a",
		Namespace: namespace, Repositories: []string{"shop"}, Pushed: &about,
	}
	w.log.Must(put)
	return put.Key()
}

func (w *world) keeps(want map[string]bool) {
	w.t.Helper()
	for range 2 { // a signature follows its image
		if err := w.collect(w.t.Context()); err != nil {
			w.t.Fatal(err)
		}
	}
	for key, kept := range want {
		if img := w.log.Store.Snapshot().Image(key); img.Removed == kept {
			w.t.Errorf("%s is kept: %t, want %t", img, !img.Removed, kept)
		}
	}
}

func TestSignaturesAndAttestationsFollowTheirImage(t *testing.T) {
	w := pushedWorld(t)
	w.join("a", "amd64")
	const name = "r.test/default/shop:1"
	old, twin := w.pushed("default", "old", images.Pushed{}, name), w.pushed("other", "old", images.Pushed{}, "r.test/other/shop:1")
	attestation := w.pushed("default", "report", images.Pushed{Subject: digestOf("old")})
	signature := w.pushed("default", "signature", images.Pushed{}, "r.test/default/shop:sha256-"+digestOf("old")[7:]+".sig")
	untagged := w.pushed("default", "untagged", images.Pushed{})
	w.keeps(map[string]bool{old: true, attestation: true, signature: true, untagged: false})
	next := w.pushed("default", "next", images.Pushed{}, name)
	w.keeps(map[string]bool{old: false, attestation: false, signature: false, next: true, twin: true})
}

func TestBlobThatAClientCountsOnIsNotCollected(t *testing.T) {
	w := pushedWorld(t)
	w.join("a", "amd64")
	key := w.pushed("default", "untagged", images.Pushed{})
	g := &registry{w.Store, w.log.Store.Snapshot(), &tenancy.Namespace{Name: "default"}}
	if found, err := g.locate(t.Context(), digestOf("untagged")); err != nil || len(found) != 1 {
		t.Fatalf("found %v: %v", found, err)
	}
	w.keeps(map[string]bool{key: true})
}

func TestPushedImageNeedsItsSignature(t *testing.T) {
	w := pushedWorld(t)
	public, private, _ := ed25519.GenerateKey(nil)
	_, stranger, _ := ed25519.GenerateKey(nil)
	der, _ := x509.MarshalPKIXPublicKey(public)
	rule := &tenancy.SignedImages{Keys: []string{string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))}, TrustBuilds: true}
	w.pushed("default", "shop", images.Pushed{}, "r.test/default/shop:1")
	a := &model.Allocation{Namespace: "default", TaskGroup: "g", Job: w.run("r.test/default/shop:1")}
	w.log.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Capabilities: &tenancy.Capabilities{SignedImages: rule}}})
	for i, step := range []struct {
		namespace, image string
		key              ed25519.PrivateKey
		trusted          bool
	}{{"default", "shop", stranger, false}, {"default", "blog", private, false}, {"other", "shop", private, false}, {"default", "shop", private, true}} {
		message := []byte{byte(i)}
		signature := images.Signature{Message: message, Values: [][]byte{ed25519.Sign(step.key, message)}, Digests: []string{digestOf(step.image)}}
		w.pushed(step.namespace, string(message), images.Pushed{Signatures: []images.Signature{signature}})
		if got := slices.Contains(Trust(w.log.Store.Snapshot(), a).Digests, digestOf("shop")); got != step.trusted {
			t.Errorf("after signature %d, trusted = %t", i, got)
		}
	}
}

func TestManifestsThatAreRefused(t *testing.T) {
	for body, want := range map[string]string{
		`{`:                    "damaged",
		`{"schemaVersion": 1}`: "only 2",
		`{"schemaVersion": 2, "mediaType": "text/html"}`:                            "and was sent as",
		`{"schemaVersion": 2, "config": {}, "manifests": []}`:                       "an index has only manifests",
		`{"schemaVersion": 2, "config": {}, "subject": {"digest": "sha256:short"}}`: "no SHA-256 digest",
	} {
		_, err := parseManifest([]byte(body), ociManifest)
		says(t, err, want)
	}
}

func TestPushedImageWaitsForTheUndoOfItsNamespace(t *testing.T) {
	w := pushedWorld(t)
	w.join("a", "amd64")
	key := w.pushed("other", "shop", images.Pushed{}, "r.test/other/shop:1")
	w.log.Must(&fsm.DeleteNamespace{Name: "other"})
	w.keeps(map[string]bool{key: true})
	w.log.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}})
	if holderOf(w.log.Store.Snapshot(), "other", digestOf("shop")) != nil {
		t.Error("a new namespace of the name has the image")
	}
	w.log.Must(&fsm.DeleteNamespace{Name: "other", Forever: true})
	w.keeps(map[string]bool{key: false})
}

func TestNewTagLeavesThePromotedSignatures(t *testing.T) {
	w := pushedWorld(t)
	key := w.pushed("default", "shop", images.Pushed{Signatures: []images.Signature{{Digests: []string{digestOf("shop")}}}})
	w.pushed("default", "shop", images.Pushed{}, "r.test/default/shop:1")
	if snap := w.log.Store.Snapshot(); len(signaturesOf(snap, snap.Image(key))) != 1 {
		t.Errorf("the image has %+v", snap.Image(key).Pushed)
	}
}

func TestForcePullFindsOnlyPushedImages(t *testing.T) {
	w := pushedWorld(t)
	w.join("a", "amd64")
	w.loadOn("a", "loaded")
	w.pushed("default", "pushed", images.Pushed{}, "r.test/default/shop:1")
	for name, want := range map[string]string{web: "", "r.test/default/shop:1": digestOf("pushed")} {
		job := w.run(name).Copy()
		task := job.TaskGroups[0].Tasks[0]
		task.Config["force_pull"] = true
		if got := Digest(w.log.Store.Snapshot(), &model.Allocation{Namespace: "default", TaskGroup: "g", Job: job}, task, "a"); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func TestForkGetsAPushedImageUnderAnAllowedName(t *testing.T) {
	w := pushedWorld(t)
	w.join("a", "amd64")
	parent := &tenancy.Namespace{Name: "other", Capabilities: &tenancy.Capabilities{Registries: []string{"localhost/other"}}}
	fork := repos.NamespaceBelow(parent, "fork-1--shop--other", "", (&repos.Fork{Parent: "other", App: "shop"}).Meta(parent))
	fork.Closed = false // there is no network
	w.log.Must(&fsm.UpsertNamespace{Namespace: fork})
	key := w.pushed("other", "shop", images.Pushed{}, "localhost/other/shop:1")
	name, err := w.Promote(t.Context(), w.log.Store.Snapshot().Image(key), "localhost/other/shop:1", fork.Name, true)
	if name != "localhost/other/shop" || err != nil {
		t.Errorf("got %q, %v", name, err)
	}
}
