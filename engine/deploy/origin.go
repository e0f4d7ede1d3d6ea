package deploy

import (
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/model/sets"
)

// nameCode names the app after its directory, unless it has a name. It refuses code that has only that name in common with an app,
// because it would replace that app's code, remove its other processes, and get its data.
func (r *run) nameCode(dir string) error {
	isNamed := r.Name != ""
	if err := r.chooseName(filepath.Base(dir)); err != nil || isNamed || r.before.Origin == nil {
		return err
	}
	if other := otherOrigin(r.before.Origin, dir, r.Repository); other != "" {
		return conflict("the app %q was deployed from %s, and this code has only its directory's name in common with it. "+
			"Give it a name of its own with -name NAME, or if it is that app, give -name %[1]s", r.Name, other)
	}
	return nil
}

// otherOrigin returns where an app is from, if that is known to be another place than dir. A directory that is gone may have moved,
// and one on another machine may be a copy.
func otherOrigin(was *sets.Origin, dir, repository string) string {
	if was.Repository != "" && repository != "" {
		if was.Repository == repository {
			return ""
		}
		return was.Repository
	}
	host, _ := os.Hostname()
	then, err := os.Stat(was.Directory)
	now, _ := os.Stat(dir)
	if was.Host != host || err != nil || os.SameFile(then, now) {
		return ""
	}
	return was.Directory
}
