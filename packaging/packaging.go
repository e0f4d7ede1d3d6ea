// Package packaging embeds what the binary needs of a release: the files of the system package, and the licence notices.
package packaging

import (
	"compress/gzip"
	_ "embed"
	"io"
	"strings"
)

// Unit is the systemd unit.
//
//go:embed steppe.service
var Unit string

// Config is the default configuration.
//
//go:embed steppe.hcl
var Config string

// notices is compressed, because its megabyte of text is seldom read. internal/tools/notices writes the file.
//
//go:embed notices_gen.txt.gz
var notices string

// Notices returns the licences of all that is linked into the binary or bundled with it.
func Notices() (string, error) {
	r, err := gzip.NewReader(strings.NewReader(notices))
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(r)
	return string(text), err
}
