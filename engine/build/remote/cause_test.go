package remote

import (
	"io"
	"testing"

	"github.com/steppe-project/steppe/model/builds"
)

func TestOnlyAFailedCommandMayBeAboutTheVersion(t *testing.T) {
	const exited = "Dockerfile:9: RUN npm ci: exit code 1"
	for _, c := range []struct {
		reason, log string
		want        bool
	}{
		{exited, "npm error code EBADENGINE", true},
		{exited, "ModuleNotFoundError: No module named 'cgi'", true},
		{exited, "npm error code E404", false},
		{exited, "npm error code ENOTFOUND", false},
		{exited, "E: Unable to locate package libvips", false},
		{exited, "the build made no index.html in dist", false},
		{"Dockerfile:9: RUN npm ci: out of memory: the build has 512 MB", "", false},
		{"Dockerfile:1: node:24: connection refused", "", false},
		{"its task on node m1 has ended: exit code 2", "", false},
	} {
		var causes causeFinder
		for _, output := range []string{c.log, "\nlast line\n"} {
			if _, err := io.WriteString(&causes, output); err != nil {
				t.Fatal(err)
			}
		}
		if got := causes.mayBeVersion(&builds.Build{Status: builds.Failed, Reason: c.reason}); got != c.want {
			t.Errorf("%q after %q: got %v", c.reason, c.log, got)
		}
	}
}
