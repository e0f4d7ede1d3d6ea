package settings

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
)

// The files that a Compose file mounts are encrypted like secrets, but most are part of the app's code.

var (
	// fileTemplate matches the template that writes such a file. Its groups are the variable, and the item unless that is "value".
	fileTemplate = lazy.Regexp(`^\{\{ with nomadVar "([^"]+)" \}\}\{\{ (?:\.value|index \. "([^"]+)") `)
	// fileVariable matches the variables of mounts and configs, but not those of secrets.
	fileVariable = lazy.Regexp(`^compose/[^/]+/(files|configs)/`)
	codeFile     = lazy.Regexp(`(?i)(\.(conf|cnf|cfg|ini|toml|ya?ml|json|xml|vcl|template|sql|sh|py|rb|php|lua|m?js|css|html)|caddyfile|[_-]conf(ig)?)$`)
	secretWord   = lazy.Regexp(`(?i)pass|pwd|secret|token|key|credential|auth|bearer|salt|identified|hook|:\S+@`)
	// harmlessWord matches the common directives that have a secretWord in them.
	harmlessWord = lazy.Regexp(`(?i)\b((proxy|fastcgi|uwsgi|grpc)_pass|proxy_cache_bypass|server_tokens|ssl_certificate_key|(primary|foreign) key)\b`)
)

// isPlainFile reports whether an item of a variable is a mounted script or configuration with no sign of a secret.
func isPlainFile(variable, item, text string) bool {
	name := secretName(variable, item)
	isText := strings.ContainsAny(strings.TrimSpace(text), " \n") // other files are stored in base64
	return fileVariable().MatchString(variable) && codeFile().MatchString(name) && isText && !hasRandomWord(text) &&
		!secretWord().MatchString(path.Base(variable)+" "+name+" "+harmlessWord().ReplaceAllString(text, ""))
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
