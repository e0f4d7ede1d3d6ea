package alerts

import (
	"strings"

	"github.com/steppe-project/steppe/internal/hint"
)

// command returns a CLI command to suggest for an object in a namespace.
func command(name, namespace, argument string) string {
	quoted := hint.Word(argument)
	if strings.HasPrefix(argument, "-") {
		quoted = "-- " + quoted
	}
	return "steppe " + name + " " + hint.InNamespace(hint.Word(namespace), quoted)
}
