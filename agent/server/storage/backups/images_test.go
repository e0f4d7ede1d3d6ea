package backups

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/images"
)

// oneBlob stands for the holders of an image.
type oneBlob struct {
	Images
	content []byte
	down    bool
	reads   int
}

func (o *oneBlob) ReadBlob(_ context.Context, _ *images.Image, _ images.Blob, consume func(io.Reader) error) error {
	if o.down {
		return errors.New("its holders are down")
	}
	o.reads++
	return consume(bytes.NewReader(o.content))
}

func TestImagesAreSavedVerifiedAndPruned(t *testing.T) {
	w, address, _ := newCluster(t)
	holder := &oneBlob{content: bytes.Repeat([]byte("two pieces"), 1<<20), down: true}
	w.cfg.Images = holder
	blob := images.Blob{Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(holder.content)), Size: int64(len(holder.content))}
	w.Must(&fsm.PutImage{Digest: blob.Digest, Names: []string{"localhost/web:1"}, Blobs: []images.Blob{blob}, NodeID: "a"})
	saved := func(want bool) {
		t.Helper()
		got, err := io.ReadAll(must(w.OpenBlob(t.Context(), blob)))
		img := w.Store.Snapshot().Image(blob.Digest)
		if bytes.Equal(got, holder.content) != want || !img.Removed && (img.SavedTo != "") != want {
			t.Fatalf("read %d bytes (%v) of an image that is saved to %q; want it saved: %t", len(got), err, img.SavedTo, want)
		}
	}
	if got := w.after(aDay).Saving.Problem; !strings.Contains(got, "image localhost/web:1 was not saved") {
		t.Errorf("problem of the run = %q, want it to name the image", got)
	}
	saved(false)
	holder.down = false
	w.after(aDay)
	if c := w.after(aDay); !c.Saving.OK() || holder.reads != 1 {
		t.Errorf("two runs read the blob %d times (%+v), want once", holder.reads, c.Saving)
	}
	saved(true)

	must(0, os.WriteFile(must(filepath.Glob(filepath.Join(address, "images", "*", "1")))[0], []byte("rot"), 0o600))
	must(w.requestVerification(w.ctx(), &msg.BackupStartRequest{}))
	if got := w.do(w.verifyIfDue).Verifying.Problem; !strings.Contains(got, "image localhost/web:1") {
		t.Errorf("problem of the verification = %q, want it to name the image", got)
	}
	saved(false)
	w.after(aDay)
	saved(true)

	w.Must(&fsm.RemoveImage{Digest: blob.Digest, Erase: true})
	w.after(aDay)
	saved(true) // yesterday's run has it
	w.after(aDay)
	w.after(aDay)
	saved(false)
}
