package compose

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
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

// wasSealed reports whether a file has sealed a variable's value, or a part of it. Another variable may have the same in clear, as
// if a database's user is also its password.
func (p *project) wasSealed(name, value string) bool {
	for sealed, opened := range p.opened {
		if !strings.Contains(value, opened) {
			continue
		}
		for _, f := range p.read {
			if slices.ContainsFunc(kinds.SpansOf(f.Text, sealed), func(at apps.Span) bool { return followsName(f.Text, at, name) }) {
				return true
			}
		}
	}
	return false
}

// followsName reports whether a part of a text is the value of a variable, on the line of its name or on the next.
func followsName(text string, at apps.Span, name string) bool {
	before := strings.TrimRight(text[:at.Start], " \t\r\n\"'")
	if !strings.Contains(name, "=") && strings.HasPrefix(name, "-") { // an option may be the item before it in a list
		before = strings.TrimRight(strings.TrimSuffix(before, " -"), " \t\r\n")
	}
	return strings.Contains(before[strings.LastIndexByte(before, '\n')+1:], name)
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
