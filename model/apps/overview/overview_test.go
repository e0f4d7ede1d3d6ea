package overview

import (
	"strings"
	"testing"
)

func TestShortImage(t *testing.T) {
	digest := "@sha256:" + strings.Repeat("ab", 32)
	for image, want := range map[string]string{
		"localhost/shop":             "localhost/shop",
		"localhost/shop" + digest:    "code of shop",
		"postgres:17" + digest:       "postgres:17",
		"host.test:5000/db" + digest: "host.test:5000/db@abababababab",
	} {
		if got := ShortImage(image); got != want {
			t.Errorf("%s: got %q, want %q", image, got, want)
		}
	}
}
