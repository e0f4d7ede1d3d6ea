// Package packaging embeds what the binary needs of a release: the files of the system package, and the licence notices.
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

// Notices has the licences of all that is linked into the binary or bundled with it. internal/tools/notices writes the file.
//
//go:embed notices_gen.txt
var Notices string
