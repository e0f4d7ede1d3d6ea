package builder

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model/builds"
)

func TestMaskHidesSecretsInAnyPieces(t *testing.T) {
	b := &build{input: builds.Input{Secrets: map[string][]byte{"a": []byte("\ufefffirst-line\r\nTOKEN=\"hunter2\"\r\n")}}}
	long := strings.Repeat("x", longLine-3)
	for _, size := range []int{1, 7, 4096, 1 << 20} {
		var out bytes.Buffer
		m := b.newMask(&out)
		for piece := range slices.Chunk([]byte("a first-line\n"+long+"hunter2 b"), size) {
			if _, err := m.Write(piece); err != nil {
				t.Fatal(err)
			}
		}
		err := m.Close()
		if got := strings.Replace(out.String(), long, "", 1); err != nil || got != "a ***\n*** b\n" {
			t.Errorf("in pieces of %d: got %.100q, %v", size, got, err)
		}
	}
}
