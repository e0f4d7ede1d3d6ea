package e2e

import (
	"os"
	"testing"
)

// These build with the real lifecycle, whose programs are in the directory of toolchainsVar.
func TestBuildpackScripts(t *testing.T) {
	if os.Getenv(toolchainsVar) == "" || os.Getenv(apartVar) == "" {
		t.Skip("make accept runs it, as root")
	}
	scripts(t, "testdata/buildpacks", false)
}
