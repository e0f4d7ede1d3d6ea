package git

import (
	"cmp"
	"path"
	"strings"

	"github.com/hashicorp/go-version"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

// tagPrefix has a colon, which git allows in no name. So nobody can push a branch that takes the place of a tag.
const tagPrefix = "tag:"

var (
	dottedVersion = lazy.Regexp(`\d+\.\d.*`)
	plainVersion  = lazy.Regexp(`\d.*`)
	dateVersion   = lazy.Regexp(`^[\d-]+$`)
)

// Ref has the object that a server offers, and its commit. They differ for an annotated tag.
type Ref struct{ Object, Commit string }

// TagChoice stands where a branch's name would: tag:v1.2.0, tag:v*, or with the tag that the pattern has led to, tag:v* (v1.2.0).
type TagChoice struct{ Pattern, Tag string }

// ParseTagChoice returns false for the name of a branch.
func ParseTagChoice(name string) (TagChoice, bool) {
	rest, isTag := strings.CutPrefix(name, tagPrefix)
	pattern, tag, _ := strings.Cut(rest, " (")
	if !strings.ContainsAny(pattern, "*?[") {
		return TagChoice{pattern, pattern}, isTag
	}
	return TagChoice{pattern, strings.TrimSuffix(tag, ")")}, isTag
}

// String is the reverse of ParseTagChoice.
func (c TagChoice) String() string {
	if c.Tag == "" || c.Tag == c.Pattern {
		return tagPrefix + c.Pattern
	}
	return tagPrefix + c.Pattern + " (" + c.Tag + ")"
}

// version is nil unless the pattern selects the tag. A pattern asks for a pre-release if it would not match the release itself.
func (c TagChoice) version() *version.Version {
	if matches, _ := path.Match(c.Pattern, c.Tag); !matches {
		return nil
	}
	fixed := strings.TrimRight(c.Pattern[:max(0, strings.IndexAny(c.Pattern, "*?["))], "0123456789-")
	text := cmp.Or(dottedVersion().FindString(c.Tag), plainVersion().FindString(strings.TrimPrefix(c.Tag, fixed)))
	if dateVersion().MatchString(text) {
		text = strings.ReplaceAll(text, "-", ".")
	}
	v, err := version.NewVersion(text)
	if err != nil || v.Prerelease() == "" {
		return v
	}
	release := strings.TrimSuffix(c.Tag, strings.TrimLeft(text, "0123456789."))
	if unasked, _ := path.Match(c.Pattern, release); unasked {
		return nil
	}
	return v
}

// Below reports whether the tag has a lower version than another.
func (c TagChoice) Below(other TagChoice) bool {
	a, b := c.version(), other.version()
	return a != nil && b != nil && a.LessThan(b)
}

// Highest chooses the tag with the highest version among those that match a pattern.
func (r *Refs) Highest(pattern string) (TagChoice, error) {
	best, names := TagChoice{Pattern: pattern}, seq.SortedKeys(r.Tags)
	if len(names) > maxTags {
		return best, invalid("the repository has more than %d tags: deploy a branch", maxTags)
	}
	if _, exact := r.Tags[pattern]; exact {
		return TagChoice{pattern, pattern}, nil
	}
	var highest *version.Version
	for _, name := range names {
		if v := (TagChoice{pattern, name}).version(); v != nil && (highest == nil || !v.LessThan(highest)) {
			best.Tag, highest = name, v
		}
	}
	if highest == nil {
		return best, invalid("no tag of a release matches %.100q: push one, or name another; the repository has %s",
			pattern, cmp.Or(strings.Join(seq.Abridge(names, 5), ", "), "none"))
	}
	return best, nil
}
