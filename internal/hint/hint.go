// Package hint spells the parts of the commands that messages suggest to users.
package hint

// InNamespace returns a command's arguments, after the option that it needs to find the objects of a namespace.
func InNamespace(namespace, arguments string) string {
	if namespace == "" || namespace == "default" {
		return arguments
	}
	return "-namespace " + namespace + " " + arguments
}
