// Package packaging embeds the files of the system package that steppe init and steppe join need.
package packaging

import _ "embed"

// Unit is the systemd unit.
//
//go:embed steppe.service
var Unit string

// Config is the default configuration.
//
//go:embed steppe.hcl
var Config string
