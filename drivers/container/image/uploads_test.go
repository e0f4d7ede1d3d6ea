package image

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

func uploadBlob(t *testing.T, s *Uploads, tenant string, c Chunk) error {
	id, err := s.Begin(tenant)
	succeeds(t, err)
	_, err = s.Append(tenant, id, c)
	return err
}

func chunkOf(text string, room int64) Chunk {
	return Chunk{Data: strings.NewReader(text), Digest: digestOf([]byte(text)), Room: room}
}

func expectStaged(t *testing.T, dir string, want int) {
	t.Helper()
	if files, _ := os.ReadDir(filepath.Join(dir, stagingDir)); len(files) != want {
		t.Errorf("%d uploads are on the disk, want %d", len(files), want)
	}
}

func TestUploadInChunks(t *testing.T) {
	s, digest := holderIn(t, t.TempDir()).Uploads(), digestOf([]byte("abcd"))
	id, err := s.Begin("a")
	succeeds(t, err)
	for _, step := range []struct {
		tenant, data, digest string
		offset, size         int64
		want                 error
	}{
		{"a", "ab", "", 0, 2, nil},
		{"a", "xx", "", 3, 2, ErrOffset},
		{"b", "xx", "", 2, 0, ErrNoUpload},
		{"a", "cd", digest, -1, 4, nil},
		{"a", "xx", "", -1, 0, ErrNoUpload},
	} {
		size, err := s.Append(step.tenant, id, Chunk{Data: strings.NewReader(step.data), Offset: step.offset, Digest: step.digest, Room: 100})
		if size != step.size || !errors.Is(err, step.want) {
			t.Fatalf("%+v: size %d, error %v", step, size, err)
		}
	}
	if _, err := s.Append("a", digest, chunkOf("more", 100)); !errors.Is(err, ErrNoUpload) {
		t.Errorf("a finished blob took data: %v", err)
	}
	var got bytes.Buffer
	if err := s.Copy(&got, "a", digest); err != nil || got.String() != "abcd" {
		t.Errorf("the blob is %q: %v", got.String(), err)
	}
	if _, found := s.Size("b", digest); found || s.Copy(io.Discard, "b", digest) == nil {
		t.Error("another tenant has the blob")
	}
}

func TestRefusedUploadLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	s := holderIn(t, dir).Uploads()
	wrong, broken := chunkOf("abcd", 100), chunkOf("abcd", 100)
	wrong.Digest = digestOf(nil)
	broken.Data = io.MultiReader(strings.NewReader("ab"), iotest.ErrReader(io.ErrUnexpectedEOF))
	for want, c := range map[error]Chunk{ErrWrongDigest: wrong, io.ErrUnexpectedEOF: broken, ErrNoRoom: chunkOf("abcd", 3)} {
		if err := uploadBlob(t, s, "a", c); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		expectStaged(t, dir, 0)
	}
	succeeds(t, uploadBlob(t, s, "a", chunkOf("first", 8)))
	succeeds(t, uploadBlob(t, s, "b", chunkOf("other", 8)))
	if err := uploadBlob(t, s, "a", chunkOf("second", 8)); !errors.Is(err, ErrNoRoom) {
		t.Errorf("two blobs of one push: got %v, want %v", err, ErrNoRoom)
	}
	expectStaged(t, dir, 1)
	succeeds(t, uploadBlob(t, s, "a", chunkOf("smaller", 8)))
}

func TestUploadsExpireAfterTheirLastUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		s := holderIn(t, dir).Uploads()
		succeeds(t, uploadBlob(t, s, "a", chunkOf("used", 100)))
		succeeds(t, uploadBlob(t, s, "a", chunkOf("idle", 100)))
		time.Sleep(uploadLife / 2)
		s.Size("a", digestOf([]byte("used")))
		for _, want := range []int{1, 0} {
			time.Sleep(uploadLife/2 + time.Second)
			synctest.Wait()
			expectStaged(t, dir, want)
		}
	})
}

func TestPushedImageCannotClaimAnotherTeamsLayer(t *testing.T) {
	dir, secret := t.TempDir(), tarOf(t, file{name: "secret", body: "b"})
	s, h := open(t, Options{Dir: dir}), holderIn(t, dir)
	load := func(namespace string, img *built) error {
		staged, err := h.Stage(img.digest(), nil)
		succeeds(t, err)
		defer staged.Close()
		staged.Namespace, staged.ID = namespace+"@7", digestOf([]byte(namespace))
		succeeds(t, staged.Add(img.digest(), bytes.NewReader(img.manifest)))
		for digest, data := range img.blobs {
			succeeds(t, staged.Add(digest, bytes.NewReader(data)))
		}
		var archive bytes.Buffer
		succeeds(t, staged.WriteArchive(&archive))
		_, err = s.Load(t.Context(), &archive)
		return err
	}
	genuine := build(t, packings["gzip"], nil, secret)
	succeeds(t, load("b", genuine))
	claims := object{"rootfs": object{"type": "layers", "diff_ids": []string{digestOf(secret)}}}
	if err := load("a", build(t, packings["gzip"], claims, tarOf(t, file{name: "other"}))); err == nil {
		t.Error("an image got a layer by naming its digest")
	}
	succeeds(t, load("a", genuine))
	if img, err := s.Find(genuine.digest()); err != nil || !img.Serves(&Tenant{Namespace: "a", Index: 7}) || img.Serves(&Tenant{Namespace: "c"}) {
		t.Errorf("the image does not serve just those who pushed it: %v", err)
	}
}
