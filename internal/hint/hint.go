// Package hint spells the parts of the commands that messages suggest to users.
package hint

import "strings"

// Word quotes a text for a shell, if it needs that.
func Word(text string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:@-"
	if text != "" && strings.Trim(text, plain) == "" {
		return text
	}
	return Quote(text)
}

// Quote makes any text one word for a shell.
func Quote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// InNamespace returns a command's arguments, after the option that it needs to find the objects of a namespace.
func InNamespace(namespace, arguments string) string {
	if namespace == "" || namespace == "default" {
		return arguments
	}
	return "-namespace " + namespace + " " + arguments
}

// Qualified returns the name of an object, after its namespace unless that is the default one.
func Qualified(namespace, name string) string {
	if namespace == "default" {
		return name
	}
	return namespace + "/" + name
}
