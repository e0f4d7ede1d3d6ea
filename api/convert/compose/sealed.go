package compose

import (
	"maps"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kinds"
)

func (p *project) key() kinds.Key {
	return kinds.Key{Kind: kinds.KindCompose, Namespace: p.options.Namespace, Name: p.app}
}

// open replaces the sealed values in a text. It comes after parsing and interpolation, so that no value needs quoting.
func (p *project) open(text string) (string, error) {
	if p.options.Open == nil || !kinds.HasSealed(text) {
		return text, nil
	}
	if p.app == "" {
		p.hasUnopened = true
		return text, nil
	}
	return kinds.ReplaceSealed(text, func(sealed string) (string, error) {
		value, err := p.options.Open(p.key(), sealed)
		if err == nil && value != "" {
			seq.Put(&p.opened, sealed, value)
		}
		return value, err
	})
}

// hasOpened reports whether a value that was sealed is within a text.
func (p *project) hasOpened(text string) bool {
	return seq.Any(maps.Values(p.opened), func(value string) bool {
		return value == text || len(value) >= kinds.ShortestKnown && strings.Contains(text, value)
	})
}

// content returns what a container gets of a file.
func (p *project) content(name, text string, isSecret bool) (string, error) {
	use := asContent
	if isSecret {
		use = asSecret
	}
	p.noteRead(name, []byte(text), use)
	return p.open(text)
}

// openTree passes the files of a mount through content.
func (p *project) openTree(b *bindMount) {
	for _, name := range keys(b.files) {
		if b.files[name], b.err = p.content(filepath.Join(b.Source, name), b.files[name], false); b.err != nil {
			b.files = nil
			return
		}
	}
}
