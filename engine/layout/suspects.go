package layout

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

var (
	// assignment matches a name with a text, as variables, options and templates have them.
	assignment = lazy.Regexp(`([\w-]+)(?: *= *"|=|: )([^\s"\\]{4,})`)
	// userOption matches the login that curl and its like take.
	userOption = lazy.Regexp(`(-u|--user)[", ]+[^\s":$]+:[^\s"$]+`)
)

// Suspects returns a warning for each line that may have a secret which cannot be sealed, because it is part of a longer text.
func Suspects(dir string, files map[string][]byte) (warnings []string) {
	for _, name := range seq.SortedKeys(files) {
		for i, line := range strings.Split(string(files[name]), "\n") {
			if userOption().MatchString(line) || assignsSecret(line) {
				warnings = append(warnings, fmt.Sprintf("%s:%d may have a secret in clear. "+
					"Move it into an app's secrets or a var block before you share the file.", filepath.Join(dir, name), i+1))
			}
		}
	}
	return warnings
}

func assignsSecret(text string) bool {
	return slices.ContainsFunc(assignment().FindAllStringSubmatch(text, -1), func(match []string) bool {
		name, value := match[1], match[2]
		if name == "repository" || name == "host_key" { // a git block's, which has its secrets elsewhere
			return false
		}
		if kinds.IsSealed(value) || strings.Contains(value, "${") || strings.Contains(value, "{{") {
			return false
		}
		return apps.LooksSecret(name, value) || assignsSecret(value)
	})
}
