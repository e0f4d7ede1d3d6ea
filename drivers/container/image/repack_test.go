package image

import (
	"bytes"
	"fmt"
	"io"
	"reflect"
	"testing"

	tarball "github.com/steppe-project/steppe/drivers/storage/archive"
	"github.com/steppe-project/steppe/drivers/storage/tree"
)

func TestRepackedImageHasTheSameFiles(t *testing.T) {
	layer := tarOf(t, file{name: "etc/a", body: "one"}, file{name: "etc/.wh.deleted"}, file{name: "emptied/.wh..wh..opq"})
	old := open(t, Options{})
	loaded, err := old.Load(t.Context(), bytes.NewReader(archivesOf(t, layer)["layout"]))
	succeeds(t, err)
	holder := holderIn(t, old.o.Dir)
	held, err := holder.Repack(holder.Unheld(loaded[0].Names[0]), func(dir string, w io.Writer) error {
		_, err := tarball.Export(t.Context(), tree.Dir(dir), "", w)
		return err
	})
	succeeds(t, err)

	sent, err := holder.Stage(held.Digest, nil)
	succeeds(t, err)
	for blob := range held.Blobs {
		sent.Reuse(blob)
	}
	var data bytes.Buffer
	succeeds(t, sent.WriteArchive(&data))
	copied, err := open(t, Options{}).Load(t.Context(), &data)
	succeeds(t, err)
	describe := func(img *Image) (lines []string) {
		for e, err := range tree.Dir(img.Layers[0]).Entries(t.Context()) {
			succeeds(t, err)
			lines = append(lines, fmt.Sprint(e.Path, e.Mode, e.UID, e.Rdev, e.Xattrs, e.HasData() && e.Size == 3))
		}
		return append(lines, fmt.Sprint(img.Config))
	}
	if got, want := describe(copied[0]), describe(loaded[0]); !reflect.DeepEqual(got, want) {
		t.Errorf("the copy has %q, want %q", got, want)
	}
}
