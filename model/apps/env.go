package apps

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// MaxValueBytes limits the value of an environment variable. Linux starts no program with one of 128 KiB.
const MaxValueBytes = 64 << 10

// templatePath is the destination of the template that passes secrets to a task.
const templatePath = "secrets/steppe-settings.env"

var (
	envName = lazy.Regexp(`^[a-zA-Z_][a-zA-Z0-9_.-]{0,254}$`)
	// reference matches what nodes fill in, and escaped what they pass on with one dollar sign less.
	reference = lazy.Regexp(`\$\{[^}]*\}`)
	escaped   = lazy.Regexp(`\$?(\$\{[^}]*\})`)
	// templateLine matches a line with which Compose and `steppe run` pass an encrypted value.
	templateLine = lazy.Regexp(`(?m)^([\w.-]+)=\{\{ [^{}\n]* \| toJSON \}\}\n`)
	// templateHead matches the first line of their template.
	templateHead = lazy.Regexp(`^\{\{ with nomadVar "([^"]+)" \}\}\n`)
)

// CheckEnv refuses an environment variable that no task can get. The error never has the value.
func CheckEnv(name, value string) error {
	switch {
	case !envName().MatchString(name):
		return model.Errorf(model.CodeInvalid, "%.40q is not the name of a variable: use up to 255 letters, digits and _, and begin with a letter", name)
	case len(value) > MaxValueBytes:
		return model.Errorf(model.CodeInvalid, "the value of %s has more than %d KiB: pass it as a file, with a template", name, MaxValueBytes>>10)
	case !utf8.ValidString(value) || strings.ContainsRune(value, 0):
		return model.Errorf(model.CodeInvalid, "the value of %s is not UTF-8 text: convert it, or encode it as base64", name)
	}
	return nil
}

// SecretsPath returns the variable with the unit's secrets, or the one with the URLs of its databases. The names of group and
// task are hashed, because they may be too long for a path.
func (u Unit) SecretsPath(databases bool) string {
	name := "secrets"
	if databases {
		name = "databases"
	}
	return fmt.Sprintf("%s%s-%08x", acl.OwnedVariables(u.Job.ID), name, crc32.ChecksumIEEE([]byte(u.Group.Name+"/"+u.Task.Name)))
}

// HoldsSettings reports whether a variable is one that SecretsPath or UsesPath names.
func HoldsSettings(path string) bool {
	return strings.Contains(path, "/~secrets-") || FollowsProvider(path)
}

// FollowsProvider reports whether a variable has what a database or a service gives to its user. A rollback leaves it as it is.
func FollowsProvider(path string) bool {
	return strings.Contains(path, "/~databases-") || strings.Contains(path, "/~"+usesMark)
}

// EnvSettings returns the settings of the unit's environment variables.
func (u Unit) EnvSettings() []*model.Setting {
	return seq.Select(u.Settings(), func(s *model.Setting) bool { return s.Kind == KindEnv })
}

// SetEnv sets an environment variable, whose value reaches the task as it is.
func (u Unit) SetEnv(name, value string) {
	s := u.Mark(KindEnv, name)
	s.Secret, s.Harmless, s.Database, s.Part = false, false, "", ""
	u.put(s, "="+reference().ReplaceAllString(value, "$$$0"))
}

// SetSecret makes the task read an environment variable from SecretsPath. database is "" for an ordinary secret.
func (u Unit) SetSecret(name, database string) {
	s := u.Mark(KindEnv, name)
	s.Secret, s.Harmless, s.Database, s.Part = true, false, database, ""
	u.put(s, "")
}

// UnsetEnv ends the setting of a variable, or takes away one that the file gives. It reports whether the task had it.
func (u Unit) UnsetEnv(name string) bool {
	_, plain := u.Task.Env[name]
	if s := u.Setting(KindEnv, name); s != nil && (plain || s.Secret) {
		u.Unset(s)
		return true
	}
	templated := u.isTemplated(name)
	if plain {
		u.put(u.Mark(KindEnv, name), "")
	}
	if templated {
		u.put(u.Mark(KindWithheld, name), "")
	}
	return plain || templated
}

// Variables returns the task's environment variables by name, as far as the job tells them.
func (u Unit) Variables() []Variable {
	all := map[string]Variable{}
	for name := range u.Task.Env {
		all[name] = Variable{Name: name, Value: u.envValue(name), Source: FromFile}
	}
	for _, name := range u.templated() {
		all[name] = Variable{Name: name, Secret: true, Source: FromFile}
	}
	for _, s := range u.EnvSettings() {
		if s.Database != "" {
			all[s.Name] = Variable{Name: s.Name, Secret: true, Source: FromDatabase, Database: s.Database, Part: s.Part}
		} else if s.Secret || u.get(s) != "" {
			from := FromSetting
			if s.Sourced {
				from = FromEnvSource
			}
			all[s.Name] = Variable{Name: s.Name, Value: u.envValue(s.Name), Secret: s.Secret, Source: from, Build: s.Build}
		}
	}
	return seq.Map(seq.SortedKeys(all), func(name string) Variable { return all[name] })
}

// Variable returns the name, the mark and the plain value of one variable.
func (u Unit) Variable(name string) Variable {
	s := u.Setting(KindEnv, name)
	isSet := s != nil && (s.Secret || u.get(s) != "")
	if isSet && s.Secret || !isSet && u.isTemplated(name) {
		return Variable{Name: name, Secret: true}
	}
	return Variable{Name: name, Value: u.envValue(name)}
}

// FileSecretPath returns the variable whose item of the same name is the value of one of the file's secrets, or "" if there is none.
func (u Unit) FileSecretPath(name string) string {
	for _, t := range u.fileTemplates() {
		has := func(item string) bool {
			return strings.Contains(t.EmbeddedTmpl, "\n"+name+"={{ "+item+" | toJSON }}\n")
		}
		if head := templateHead().FindStringSubmatch(t.EmbeddedTmpl); head != nil && (has("."+name) || has(`index . "`+name+`"`)) {
			return head[1]
		}
	}
	return ""
}

func (u Unit) envValue(name string) string { return escaped().ReplaceAllString(u.Task.Env[name], "$1") }

func isGenerated(t *model.Template) bool { return t.DestPath == templatePath }

// fileTemplates returns the templates with which the file sets environment variables.
func (u Unit) fileTemplates() []*model.Template {
	return seq.Select(u.Task.Templates, func(t *model.Template) bool { return t.Envvars && !isGenerated(t) })
}

// templated returns the names of the file's encrypted variables.
func (u Unit) templated() (names []string) {
	for _, t := range u.fileTemplates() {
		for _, match := range templateLine().FindAllStringSubmatch(t.EmbeddedTmpl, -1) {
			names = append(names, match[1])
		}
	}
	return names
}

// passes returns a test for the line of a template that passes one encrypted variable.
func passes(name string) func(line string) bool {
	prefix := name + "="
	return func(line string) bool { return strings.HasPrefix(line, prefix) && templateLine().MatchString(line) }
}

func (u Unit) isTemplated(name string) bool {
	return slices.ContainsFunc(u.fileTemplates(), func(t *model.Template) bool { return seq.Any(strings.Lines(t.EmbeddedTmpl), passes(name)) })
}

func (u Unit) withhold(name string) {
	for _, t := range u.fileTemplates() {
		t.EmbeddedTmpl = strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(t.EmbeddedTmpl)), passes(name)), "")
	}
}

// Hide replaces the value of a plain variable with Hidden, also where the generated template repeats it.
func (u Unit) Hide(name string) {
	u.Task.Env[name] = Hidden
	for _, t := range seq.Select(u.Task.Templates, isGenerated) {
		lines := slices.Collect(strings.Lines(t.EmbeddedTmpl))
		if i := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, name+`="`) }); i >= 0 {
			lines[i] = fmt.Sprintf("%s=%q\n", name, Hidden)
			t.EmbeddedTmpl = strings.Join(lines, "")
		}
	}
}

// HasVariable reports whether Variables lists a name. It reads no value.
func (u Unit) HasVariable(name string) bool {
	_, plain := u.Task.Env[name]
	s := u.Setting(KindEnv, name)
	return plain || s != nil && s.Secret || u.isTemplated(name)
}

// WriteTemplate must follow the changes of a unit's variables. It generates the task's last template, whose values override
// all others. It repeats the plain settings if the file has templates or uses a service, which would override them.
func (u Unit) WriteTemplate() {
	var lines []string
	given := u.usesLines()
	repeats := len(u.fileTemplates())+len(given) > 0
	for _, s := range u.EnvSettings() {
		if s.Secret {
			value := fmt.Sprintf("index . %q", s.Name)
			if s.Sourced { // after a rollback, the source may no longer have it
				value = fmt.Sprintf(`or (%s) ""`, value)
			}
			lines = append(lines, fmt.Sprintf("%s={{ with nomadVar %q }}{{ %s | toJSON }}{{ end }}\n", s.Name, u.SecretsPath(s.Database != ""), value))
		} else if repeats && u.get(s) != "" {
			quoted, _ := json.Marshal(u.envValue(s.Name)) // a string always has a JSON form
			lines = append(lines, s.Name+"="+strings.ReplaceAll(string(quoted), "{", `\u007b`)+"\n")
		}
	}
	slices.Sort(lines)
	lines = append(given, lines...)
	u.Task.Templates = slices.DeleteFunc(u.Task.Templates, isGenerated)
	if len(lines) > 0 {
		t := model.NewTemplate()
		t.DestPath, t.Envvars, t.EmbeddedTmpl = templatePath, true, strings.Join(lines, "")
		u.Task.Templates = append(u.Task.Templates, t)
	}
}

// DropTemplates removes what WriteTemplate has added to a job.
func DropTemplates(job *model.Job) {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			t.Templates = slices.DeleteFunc(t.Templates, isGenerated)
		}
	}
}
