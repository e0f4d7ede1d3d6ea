package deploy

import (
	"os"
	"testing"

	"github.com/steppe-project/steppe/model/sets"
)

func TestOtherOrigin(t *testing.T) {
	host, _ := os.Hostname()
	here, there := t.TempDir(), t.TempDir()
	for name, c := range map[string]struct {
		was              sets.Origin
		repository, want string
	}{
		"the same directory":      {was: sets.Origin{Host: host, Directory: here}},
		"another directory":       {was: sets.Origin{Host: host, Directory: there}, want: there},
		"a directory that moved":  {was: sets.Origin{Host: host, Directory: there + "/gone"}},
		"another machine":         {was: sets.Origin{Host: "other", Directory: there}},
		"another clone":           {was: sets.Origin{Host: host, Directory: there, Repository: "git/a"}, repository: "git/a"},
		"another repository":      {was: sets.Origin{Host: "other", Directory: here, Repository: "git/a"}, repository: "git/b", want: "git/a"},
		"its first push to a hub": {was: sets.Origin{Host: host, Directory: here}, repository: "git/a"},
	} {
		if got := otherOrigin(&c.was, here, c.repository); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
