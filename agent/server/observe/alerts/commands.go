package alerts

import (
	"strings"

	"github.com/steppe-project/steppe/internal/hint"
)

// word shell-quotes a name if needed, so that a suggested command can be pasted.
func word(name string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:"
	if strings.Trim(name, plain) == "" {
		return name
	}
	return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
}

// command returns a CLI command to suggest for an object in a namespace.
func command(name, namespace, argument string) string {
	quoted := word(argument)
	if strings.HasPrefix(argument, "-") {
		quoted = "-- " + quoted
	}
	return "steppe " + name + " " + hint.InNamespace(word(namespace), quoted)
}
