package compose

// This file describes the files of a project, so that the cluster can keep them without their secrets.

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

// use says what a project does with a file. Of several uses, the highest counts.
type use int

const (
	asVariables use = iota // .env
	asSettings             // a Compose file or an env_file
	asContent              // a container gets it
	asSecret
)

// readText is a file that a project has read.
type readText struct {
	kinds.File
	use use
	// values are those of .env.
	values map[string]string
}

func (p *project) noteRead(name string, data []byte, as use) *readText {
	name, _ = filepath.Abs(name) // without a working directory, the project has failed already
	f := seq.Find(slices.Values(p.read), func(f *readText) bool { return f.Name == name })
	if f == nil {
		f = &readText{File: kinds.File{Name: name, Text: string(textfile.Unchecked(data))}}
		p.read = append(p.read, f)
	}
	f.use = max(f.use, as)
	if as >= asContent {
		f.Text = string(data)
	}
	return f
}

// describeSource adds the project to the result, with its files unless they would be of no use elsewhere, or might show a secret.
func (p *project) describeSource(services []*service) {
	if p.app == "" {
		return
	}
	source := kinds.Source{Key: p.key(), Path: p.dir}
	builds := slices.ContainsFunc(services, func(s *service) bool { return s.Build != nil })
	if !builds && p.coolify == nil && p.dropUnusedVariables() && p.findSecrets(services) {
		source.Files = p.localFiles()
	}
	p.result.Sources = append(p.result.Sources, source)
}

// localFiles returns the files by their paths in the project's folder, or nil unless all are texts within it and within the limit.
func (p *project) localFiles() (files []kinds.File) {
	size := 0
	for _, f := range p.read {
		name, err := filepath.Rel(p.WorkingDir, f.Name)
		size += len(name) + len(f.Text)
		if err != nil || !filepath.IsLocal(name) || !utf8.ValidString(f.Text) || size > kinds.MaxSourceBytes {
			return nil
		}
		files = append(files, kinds.File{Name: filepath.ToSlash(name), Text: f.Text, Secrets: f.Secrets})
	}
	slices.SortFunc(files, func(a, b kinds.File) int { return strings.Compare(a.Name, b.Name) })
	return files
}

// dropUnusedVariables writes .env anew if it has variables that no Compose file mentions. Those may be the secrets of other programs,
// which must not reach the cluster. It reports false if a value needs more than quotes.
func (p *project) dropUnusedVariables() bool {
	for _, f := range seq.Select(p.read, func(f *readText) bool { return f.use == asVariables }) {
		used := seq.Select(keys(f.values), p.mentions)
		isUnused := func(name string) bool {
			return !slices.Contains(used, name) && !strings.Contains(f.Text, "${"+name+"}")
		}
		if !slices.ContainsFunc(keys(f.values), isUnused) {
			continue
		}
		var text strings.Builder
		values := map[string]string{}
		for _, name := range used {
			values[name] = f.values[name]
			if strings.ContainsAny(values[name], "'\\\r\n") {
				return false
			}
			fmt.Fprintf(&text, "%s='%s'\n", name, values[name])
		}
		f.Text, f.values = text.String(), values
	}
	return true
}

func (p *project) mentions(name string) bool {
	word := regexp.MustCompile(`\b` + regexp.QuoteMeta(name) + `\b`)
	hasWord := func(f *readText) bool { return f.use == asSettings && word.MatchString(f.Text) }
	return strings.HasPrefix(name, "COMPOSE_") || slices.ContainsFunc(p.read, hasWord)
}

// findSecrets marks the secrets in the files. It reports false if one is not written out in any, as if it has escapes.
func (p *project) findSecrets(services []*service) bool {
	var hidden []string
	for _, s := range services {
		for name, value := range s.hidden {
			_, isFilled := p.filledWith[value]
			_, isFilledInList := p.filledWith[name+"="+value]
			isLiteral := !isFilled && !isFilledInList && !strings.HasPrefix(name, "COMPOSE_")
			hidden = append(hidden, value)
			if isLiteral && !p.mark(name, value) {
				return false
			}
		}
	}
	if slices.ContainsFunc(p.documents, func(d document) bool { return !p.markCommands(d.root) }) {
		return false
	}
	for _, f := range p.read {
		for name, value := range f.values {
			isSecret := apps.IsSecret(name, value) || slices.Contains(hidden, value) || p.isSecretContent(name)
			if isSecret && !p.mark(name, value) {
				return false
			}
		}
		for _, m := range withDefault().FindAllStringSubmatchIndex(f.Text, -1) {
			if f.use <= asSettings && LooksSecret(f.Text[m[2]:m[3]], f.Text[m[4]:m[5]]) { // also if the variable is set
				f.Secrets = append(f.Secrets, apps.Span{Start: m[4], End: m[5]})
			}
		}
		isOneValue := !strings.Contains(strings.TrimSpace(f.Text), "\n")
		isDoubtful := f.use == asContent && (isOneValue || kinds.MayBeSecret(filepath.Base(f.Name), f.Text))
		if (f.use == asSecret || isDoubtful) && !kinds.HasSealed(f.Text) {
			f.Secrets = []apps.Span{{End: len(f.Text)}}
		}
	}
	return true
}

// markCommands marks the secrets in the lists of words below a node, where an option says what the next word is.
func (p *project) markCommands(n *yaml.Node) (areFound bool) {
	if n.Kind == yaml.SequenceNode {
		text := strings.Join(seq.Map(n.Content, func(word *yaml.Node) string { return word.Value }), apps.WordBreak)
		for _, at := range apps.SecretParts("", text) {
			if value := text[at.Start:at.End]; !kinds.HasSealed(value) && !p.markWord(value, text[:at.Start]) {
				return false
			}
		}
	}
	return !slices.ContainsFunc(n.Content, func(inner *yaml.Node) bool { return !p.markCommands(inner) })
}

// markWord marks a secret of a command by what precedes it there: the rest of its word, or else the word before.
func (p *project) markWord(value, before string) bool {
	before = strings.TrimRight(before, apps.WordBreak)
	lead := before[strings.LastIndexAny(before, apps.WordBreak+" \n")+1:]
	return p.mark(lead, value)
}

// withDefault matches ${NAME:-default}.
var withDefault = lazy.Regexp(`\$\{(\w+):?-([^}$\n]+)\}`)

func defaultsIn(text string) []apps.Span {
	return seq.Map(withDefault().FindAllStringSubmatchIndex(text, -1), func(m []int) apps.Span { return apps.Span{Start: m[4], End: m[5]} })
}

// isSecretContent reports whether a variable is the content of one of the project's secrets.
func (p *project) isSecretContent(name string) bool {
	for _, secret := range p.Secrets {
		if secret.Environment == name {
			return true
		}
	}
	return false
}

// mark marks a variable's value where it follows the name. One that is no ordinary word is marked everywhere.
func (p *project) mark(name, value string) (isFound bool) {
	if value == "" {
		return true
	}
	isDistinct := len(value) >= kinds.ShortestKnown && apps.IsSecret("", value)
	for _, f := range p.read {
		defaults := seq.Select(defaultsIn(f.Text), func(at apps.Span) bool { return f.Text[at.Start:at.End] == value })
		attached := seq.Map(kinds.SpansOf(f.Text, name+value), func(at apps.Span) apps.Span { return apps.Span{Start: at.Start + len(name), End: at.End} })
		for _, at := range slices.Concat(kinds.Copies(f.Text, value), defaults, attached) {
			if isDistinct || followsName(f.Text, at, name) {
				f.Secrets, isFound = append(f.Secrets, at), true
			}
		}
	}
	return isFound || p.wasSealed(name, value)
}
