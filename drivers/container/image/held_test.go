package image

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// archivesOf returns an image called web:1 in each format. The layout has an index, of which one platform is left out.
func archivesOf(t *testing.T, layer []byte) map[string][]byte {
	img, arch := build(t, packings["gzip"], nil, layer), runnable()[0].arch
	index := encode(t, object{"schemaVersion": 2, "manifests": []object{
		{"digest": digestOf(nil), "platform": object{"os": "linux", "architecture": "other"}},
		{"digest": img.digest(), "platform": object{"os": "linux", "architecture": arch}},
	}})
	layout := []file{
		{name: "index.json",
			body: string(encode(t, object{"manifests": []object{{"digest": digestOf(index), "annotations": object{annotationName: "web:1"}}}}))},
		{name: blobName(digestOf(index)), body: string(index)}, {name: blobName(img.digest()), body: string(img.manifest)},
	}
	for digest, data := range img.blobs {
		layout = append(layout, file{name: blobName(digest), body: string(data)})
	}
	config := encode(t, object{"os": "linux", "architecture": arch, "rootfs": object{"diff_ids": []string{digestOf(layer), digestOf(layer)}}})
	docker := func(layer []byte) []byte {
		return tarOf(t, file{name: "l", body: string(layer)}, file{name: "c", body: string(config)},
			file{name: "manifest.json", body: `[{"Config": "c", "RepoTags": ["web:1"], "Layers": ["l", "l"]}]`})
	}
	return map[string][]byte{"layout": tarOf(t, layout...), "docker": docker(layer), "docker, gzip": docker(gzipped(layer))}
}

func holderIn(t *testing.T, dir string) *Holder {
	h, err := OpenHolder(dir)
	succeeds(t, err)
	return h
}

func TestHeldImageKeepsItsDigestOnAnotherNode(t *testing.T) {
	for format, archive := range archivesOf(t, tarOf(t, file{name: "a", body: "one"})) {
		direct, err := open(t, Options{}).Load(t.Context(), bytes.NewReader(archive))
		succeeds(t, err)
		first := holderIn(t, t.TempDir())
		var held *Staged
		succeeds(t, first.Split(t.Context(), bytes.NewReader(archive), func(s *Staged) error {
			held = s
			return s.Hold()
		}))
		copied, err := holderIn(t, t.TempDir()).Stage(held.Digest, held.Names)
		succeeds(t, err)
		var data bytes.Buffer
		for blob := range held.Blobs {
			if err := copied.Add(blob, bytes.NewBufferString("wrong")); !errors.Is(err, errDamagedBlob) {
				t.Errorf("%s: a wrong blob gives %v, want %v", format, err, errDamagedBlob)
			}
			succeeds(t, first.Copy(&data, held.Digest, blob))
			succeeds(t, copied.Add(blob, &data))
		}
		succeeds(t, copied.WriteArchive(&data))
		store := open(t, Options{})
		_, err = store.Load(t.Context(), &data)
		succeeds(t, err)
		if got, err := store.Find("web:1"); err != nil || got.Digest != direct[0].Digest {
			t.Errorf("%s: the copy is %+v, %v; want the digest %s", format, got, err, direct[0].Digest)
		}

		succeeds(t, os.WriteFile(filepath.Join(first.imageDir(held.Digest), fileOf(held.Digest)), nil, 0o600))
		err = first.Copy(io.Discard, held.Digest, held.Digest)
		if counts, _ := first.List(); err == nil || counts[held.Digest] != len(held.Blobs)-1 {
			t.Errorf("%s: after damage Copy = %v and List = %v, want an error and %d blobs", format, err, counts, len(held.Blobs)-1)
		}
	}
}

func TestLoadedImageIsNoCache(t *testing.T) {
	s := open(t, Options{})
	loaded, err := s.Load(t.Context(), bytes.NewReader(archivesOf(t, tarOf(t, file{name: "a", body: "one"}))["docker"]))
	succeeds(t, err)
	h, digest := holderIn(t, s.o.Dir), loaded[0].Digest
	stays := func(when string, want bool) {
		t.Helper()
		forFullDisk := s.oldest() != nil
		succeeds(t, s.collect(Policy{UnusedFor: time.Nanosecond, DiskPercent: 100}))
		if got := s.has(digest); got != want || forFullDisk == want {
			t.Errorf("%s: it stays = %t, and on a full disk = %t; want %t", when, got, !forFullDisk, want)
		}
	}
	stays("as the only copy", true)
	succeeds(t, errors.Join(h.MarkCached(digest), h.SetStandby([]string{digest})))
	stays("for a standby", true)
	succeeds(t, h.SetStandby(nil))
	stays("when other nodes hold it", false)
}
