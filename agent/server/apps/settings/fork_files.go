package settings

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// The files that a Compose file mounts are encrypted like secrets, but most are part of the app's code.

var (
	// fileTemplate matches the template that writes such a file. Its groups are the variable, and the item unless that is "value".
	fileTemplate = lazy.Regexp(`^\{\{ with nomadVar "([^"]+)" \}\}\{\{ (?:\.value|index \. "([^"]+)") `)
	// fileVariable matches the variables of mounts and configs, but not those of secrets.
	fileVariable = lazy.Regexp(`^compose/[^/]+/(files|configs)/`)
	codeFile     = lazy.Regexp(`(?i)(\.(conf|cnf|cfg|ini|toml|ya?ml|json|xml|vcl|template|sql|sh|py|rb|php|lua|m?js|css|html)|caddyfile|[_-]conf(ig)?)$`)
	// harmlessWord matches the common directives that have the word of a secret in them.
	harmlessWord = lazy.Regexp(`(?i)\b((proxy|fastcgi|uwsgi|grpc)_pass|proxy_cache_bypass|server_tokens|ssl_certificate_key|(primary|foreign) key)\b`)
)

// isPlainFile reports whether an item of a variable is a mounted script or configuration with no sign of a secret.
func isPlainFile(variable, item, text string) bool {
	name := secretName(variable, item)
	isText := strings.ContainsAny(strings.TrimSpace(text), " \n") // other files are stored in base64
	if !fileVariable().MatchString(variable) || !codeFile().MatchString(name) || !isText {
		return false
	}
	text = harmlessWord().ReplaceAllString(text, "")
	return !hasRandomWord(text) && !apps.HasSecretWord(path.Base(variable)+" "+name+" "+text) && !apps.LooksSecret("", text)
}

// hasRandomWord reports whether a text has 12 letters and digits in a row, and some of both.
func hasRandomWord(text string) bool {
	words := strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	return slices.ContainsFunc(words, func(word string) bool {
		return len(word) >= 12 && strings.ContainsFunc(word, unicode.IsDigit) && strings.ContainsFunc(word, unicode.IsLetter)
	})
}

// checkFiles refuses to rehearse a deploy that writes another version of a mounted file. A fork has only the stored one.
func (h *Handlers) checkFiles(ctx context.Context, namespace, variable string, items map[string]string) (err error) {
	if !fileVariable().MatchString(variable) {
		return nil
	}
	stored := &model.Variable{}
	if sealed := h.Store.Snapshot().Variable(namespace, variable); sealed != nil {
		if stored, err = h.Secrets.Open(ctx, sealed); err != nil {
			return err
		}
	}
	for _, item := range seq.SortedKeys(items) {
		if stored.Items[item] != items[item] {
			return invalid("the mounted file %s is new or has changed, and a rehearsal would not try it: copy it into the image, "+
				"or deploy this change without a rehearsal", secretName(variable, item))
		}
	}
	return nil
}

// mountedText returns the text of a file that a task gets from one of some variables, or "".
func mountedText(t *model.Task, file string, variables []*model.Variable) string {
	mounts, _ := t.Config["volumes"].([]any)
	for _, mount := range mounts {
		text, _ := mount.(string)
		source, target, _ := strings.Cut(text, ":")
		target, _, _ = strings.Cut(target, ":")
		for _, template := range t.Templates {
			match := fileTemplate().FindStringSubmatch(template.EmbeddedTmpl)
			if match == nil || !subpath.Within(file, target) || template.DestPath != path.Join(source, strings.TrimPrefix(file, target)) {
				continue
			}
			if v := seq.Find(slices.Values(variables), func(v *model.Variable) bool { return v.Path == match[1] }); v != nil {
				return v.Items[cmp.Or(match[2], "value")]
			}
		}
	}
	return ""
}
