package model

import (
	"net/netip"
	"path"
	"strings"
	"unicode"
)

// maxNFSSource is the longest "server:/export" that the kernel accepts.
const maxNFSSource = 255

// ParseNFS splits "server:/export". An IPv6 address is written in brackets, and returned without them.
func ParseNFS(source string) (server, export string, err error) {
	invalid := func(why string) (string, string, error) {
		return "", "", Errorf(CodeInvalid, "%.200q is not an NFS share: %s, as in \"nas.example.com:/export/media\"", source, why)
	}
	server, export, found := strings.Cut(source, ":/")
	switch {
	case !found || strings.Contains(source, "://"):
		return invalid("write the server, a colon and the exported path")
	case len(source) > maxNFSSource || strings.ContainsFunc(export, unicode.IsControl):
		return invalid("write at most 255 bytes, and no control characters")
	}
	export = path.Clean("/" + export)
	if inner, ok := strings.CutPrefix(server, "["); ok {
		address, err := netip.ParseAddr(strings.TrimSuffix(inner, "]"))
		if err != nil || !address.Is6() || address.Zone() != "" || !strings.HasSuffix(inner, "]") {
			return invalid("brackets hold an IPv6 address; otherwise write a name")
		}
		return address.String(), export, nil
	}
	if !PlainName(server, 253, "._-") {
		return invalid("the server is a host name, an IPv4 address or an IPv6 address in brackets")
	}
	return server, export, nil
}
