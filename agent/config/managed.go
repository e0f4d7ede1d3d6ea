package config

import (
	"bytes"
	"os"
	"slices"
)

// ManagedMark begins the first line of a configuration file that steppe init or steppe join has written. It is an HCL comment,
// so that older versions can still parse the file.
const ManagedMark = "# Written by steppe init or steppe join."

// IsManaged tells whether steppe init or steppe join wrote a file.
func IsManaged(path string) bool {
	text, _ := os.ReadFile(path) // Load reports an unreadable file
	return bytes.Contains(text, []byte(ManagedMark))
}

// Managed tells whether steppe init or steppe join set up the agent.
func (c *Config) Managed() bool { return slices.ContainsFunc(c.Files, IsManaged) }
