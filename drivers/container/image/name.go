package image

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model/images"
)

// Name is a parsed image reference. A bare digest has no Host and can refer only to a local image.
type Name struct {
	Host, Repository string
	// Tag is "latest" where neither tag nor digest was given.
	Tag string
	// Digest takes precedence over Tag.
	Digest string
}

const maxName = 255

var (
	repositoryPart = lazy.Regexp(`^[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*$`)
	tagForm        = lazy.Regexp(`^\w[\w.-]{0,127}$`)
	hostForm       = lazy.Regexp(`^(?:[A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9a-fA-F:.]+\])(?::[0-9]{1,5})?$`)
	digestForm     = lazy.Regexp(`^sha256:[0-9a-f]{64}$`)
)

// ParseName reads a name as Docker's users write it: "redis", "redis:7",
// "ghcr.io/x/y@sha256:...", also with docker:// or https:// before it.
func ParseName(ref string) (Name, error) {
	bad := func(format string, args ...any) (Name, error) {
		return Name{}, fmt.Errorf("image %q: %s", ref, fmt.Sprintf(format, args...))
	}
	s := images.Trim(ref)
	if s == "" {
		return Name{}, fmt.Errorf("no image is named")
	}
	if digestForm().MatchString(s) {
		return Name{Digest: s}, nil
	}
	var n Name
	s, digest, hasDigest := strings.Cut(s, "@")
	if hasDigest && !digestForm().MatchString(digest) {
		return bad("a digest is sha256: and 64 hexadecimal digits, not %q", digest)
	}
	n.Digest = digest
	if i := strings.LastIndexByte(s, ':'); i > strings.LastIndexByte(s, '/') {
		if s, n.Tag = s[:i], s[i+1:]; !tagForm().MatchString(n.Tag) {
			return bad("%q is not a valid tag: a tag has up to 128 letters, digits, dots, dashes and underscores", n.Tag)
		}
	} else if !hasDigest {
		n.Tag = "latest"
	}
	n.Host, n.Repository = registry.DockerHub, s
	if first, rest, ok := strings.Cut(s, "/"); ok && (strings.ContainsAny(first, ".:") || first == "localhost" || first != strings.ToLower(first)) {
		n.Host, n.Repository = first, rest
		if !hostForm().MatchString(first) {
			return bad("%q is not a valid registry address", first)
		}
	}
	if n.Host == "index.docker.io" {
		n.Host = registry.DockerHub
	}
	if n.Repository == "" {
		return bad("it names a registry, but no image there")
	}
	if n.Repository != strings.ToLower(n.Repository) {
		return bad("names of images are in lower case: %s", strings.ToLower(n.Repository))
	}
	for _, part := range strings.Split(n.Repository, "/") {
		if !repositoryPart().MatchString(part) {
			return bad("%q cannot be part of a name: a name has letters and digits, with single dots, dashes or underscores between them", part)
		}
	}
	if n.Host == registry.DockerHub && !strings.Contains(n.Repository, "/") {
		n.Repository = "library/" + n.Repository
	}
	if len(n.Host)+1+len(n.Repository) > maxName {
		return bad("it is longer than %d characters", maxName)
	}
	return n, nil
}

// String returns the fully qualified reference.
func (n Name) String() string {
	if n.Host == "" {
		return n.Digest
	}
	if n.Digest != "" {
		return n.Host + "/" + n.Repository + "@" + n.Digest
	}
	return n.Host + "/" + n.Repository + ":" + n.Tag
}

// reference returns the digest or tag to request from the registry.
func (n Name) reference() string {
	return cmp.Or(n.Digest, n.Tag)
}
