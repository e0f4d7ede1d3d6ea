package compose

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"golang.org/x/text/unicode/norm"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

var (
	credentials = lazy.Regexp(`://[^/@\s]+@`)
	plainName   = lazy.Regexp(`^[A-Z_][A-Z0-9_]*$`)
)

// LooksSecret reports whether an environment variable seems to hold a password or a key.
func LooksSecret(name, value string) bool { return apps.LooksSecret(name, value) }

func (p *project) hasPassword(text string) bool {
	return slices.ContainsFunc(keys(p.passwords), func(name string) bool { return strings.Contains(text, p.passwords[name]) })
}

// readDotEnv reads the variables for interpolation. Those of the shell take precedence over .env.
func (p *project) readDotEnv() error {
	shell, files := types.NewMapping(p.options.Env), p.options.EnvFiles
	if len(files) == 0 {
		for _, dir := range slices.Compact([]string{filepath.Clean(p.dir), filepath.Clean(cmp.Or(p.options.EnvDir, p.dir))}) {
			if info, err := os.Stat(filepath.Join(dir, ".env")); err == nil && !info.IsDir() {
				files = append(files, filepath.Join(dir, ".env"))
			}
		}
	}
	p.env = shell.Clone()
	for _, name := range files {
		data, err := readFile(name, envfile.MaxBytes)
		if err != nil {
			return fmt.Errorf("env file %s: %w", name, err)
		}
		values, err := p.parseEnv(name, data, "", p.env)
		if err != nil {
			return err
		}
		p.noteRead(name, data, asVariables).values = values
		maps.Copy(p.env, values)
		maps.Copy(p.env, shell)
	}
	return nil
}

// Files returns the files that COMPOSE_FILE lists, as set in the shell or in dir's env files, or nil if it is
// unset. Relative paths are resolved against dir, as docker compose does when run there.
func Files(dir string, o convert.Options) ([]string, error) {
	p := &project{options: o, dir: dir, noted: map[convert.Note]bool{}}
	defer p.catchWarnings()()
	if err := p.readDotEnv(); err != nil {
		return nil, err
	}
	var files []string
	for name := range strings.SplitSeq(p.env["COMPOSE_FILE"], cmp.Or(p.env["COMPOSE_PATH_SEPARATOR"], string(os.PathListSeparator))) {
		if name == "" {
			continue
		}
		if !filepath.IsAbs(name) {
			name = filepath.Join(dir, name)
		}
		files = append(files, name)
	}
	return files, nil
}

// parseEnv parses an env file.
func (p *project) parseEnv(name string, data []byte, format string, known types.Mapping) (map[string]string, error) {
	dialect := envfile.Compose
	if format == "raw" {
		dialect = envfile.Literal
	}
	file, err := envfile.Parse(data, dialect, known)
	if at, ok := errors.AsType[*envfile.Error](err); ok {
		return nil, fault(convert.Place{File: name, Line: at.Line}, "%s", at.Text)
	} else if err != nil {
		return nil, err
	}
	for _, line := range file.Unset {
		p.note(convert.Place{File: name, Line: line}, differs, "a $NAME in this line is not set, and is empty: put a literal value in single quotes")
	}
	for key, value := range file.Values {
		if file.Values[key], err = p.open(value); err != nil {
			return nil, fmt.Errorf("%s: %s: %w", name, key, err)
		}
	}
	return file.Values, nil
}

func (s *service) environment() error {
	all := types.Mapping{}
	plain := map[string]string{}
	for _, file := range s.EnvFiles {
		data, err := readFile(file.Path, envfile.MaxBytes)
		if err != nil && (bool(file.Required) || !errors.Is(err, fs.ErrNotExist)) {
			s.note("env_file", refused, "%s: %v: create it, or write required: false", s.p.shown(file.Path), err)
		}
		if err == nil {
			s.p.noteRead(file.Path, data, asSettings)
		}
		format := s.oneOf("env_file", file.Format, "raw")
		known := s.p.env.Clone().Merge(s.Environment.ToMapping()).Merge(all)
		if s.p.stack {
			s.noteLiteralValues(file, data, known)
			format = "raw"
		}
		values, err := s.p.parseEnv(s.p.shown(file.Path), data, format, known)
		if err != nil {
			return err
		}
		maps.Copy(all, values)
	}
	s.noteOtherProxies(keys(all))
	for name, value := range s.Environment {
		delete(all, name)
		if value != nil {
			all[name] = *value
		}
	}
	for name, value := range all {
		hasPassword := len(s.p.filledWith[value])+len(s.p.filledWith[name+"="+value]) > 0 || s.p.wasSealed(name, value)
		value = s.fillService("environment."+name, value)
		s.p.scanAddresses(value)
		if stem, _, ok := strings.Cut(name, "HOST"); ok {
			s.p.scanAddresses(value + ":" + all[stem+"PORT"])
		}
		if value == "" || !s.isSecret(name, value, hasPassword) && norm.NFC.IsNormalString(value) { // HCL would normalize it
			plain[name] = s.fillInstance(convert.Literal(value))
		} else {
			s.hidden[name] = value
		}
	}
	s.task.Set("env", plain)
	return nil
}

// noteLiteralValues names the variables of a stack's env file to which Compose would give other values.
func (s *service) noteLiteralValues(file types.EnvFile, data []byte, known types.Mapping) {
	literal, swarmErr := envfile.Parse(data, envfile.Literal, known)
	parsed, composeErr := envfile.Parse(data, envfile.Compose, known)
	if file.Format != "" || swarmErr != nil || composeErr != nil {
		return
	}
	names := seq.Select(keys(literal.Values), func(name string) bool { return literal.Values[name] != parsed.Values[name] })
	if len(names) > 0 {
		s.note("env_file", mapped, "as under Swarm, quotes, $ and # in %s are part of the values of %.200s", s.p.shown(file.Path), strings.Join(names, ", "))
	}
}

// isSecret returns the mark of a variable. hasPassword says that interpolation has put a secret into its value.
func (s *service) isSecret(name, value string, hasPassword bool) bool {
	var present apps.Unit
	if job := s.p.ownJobs[s.host.Name]; job != nil {
		present, _ = apps.UnitOf(job, s.host.Name, s.Name)
	}
	isPlainNow := present.Task != nil && present.Variable(name).Value == value
	return present.IsSecretInFile(name, value) || hasPassword && !isPlainNow && !apps.IsPublic(name)
}

// writeHidden passes secret environment values to the task through a variable, to keep them out of the job file.
func (s *service) writeHidden() {
	if len(s.hidden) == 0 {
		return
	}
	path := "nomad/jobs/" + s.host.id
	if s.isGuest() {
		path += "/" + s.host.Name + "/" + s.Name
	}
	lines := seq.Map(keys(s.hidden), func(name string) string {
		item := "index . " + strconv.Quote(name)
		if plainName().MatchString(name) {
			item = "." + name
		}
		return name + "={{ " + item + s.instancePipeline(s.hidden[name]) + " | toJSON }}\n"
	})
	s.p.store(path, s.hidden)
	s.task.Add("template").Set("destination", "secrets/env").Set("env", true).Set("data",
		fmt.Sprintf("{{ with nomadVar %q }}\n%s{{ end }}\n", path, strings.Join(lines, "")))
	s.note("environment", mapped, "the variable %s holds %s", path, strings.Join(keys(s.hidden), ", "))
}

// passwordsIn names the secret values that interpolation put into a field.
func (s *service) passwordsIn(field string) []string {
	path := s.path(field)
	spots := s.p.spots(path)
	names := slices.DeleteFunc(keys(s.p.passwords), func(name string) bool {
		return !slices.ContainsFunc(spots, func(at spot) bool { return at.depth == len(path) && mention(at.value, name) != nil })
	})
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(len(s.p.passwords[b]), len(s.p.passwords[a])) })
	return names
}

// conceal replaces passwords by references to the task's environment, and escapes the rest.
func (s *service) conceal(text string, names []string, reference string, escape func(string) string) string {
	if len(names) == 0 {
		return escape(text)
	}
	value := s.p.passwords[names[0]]
	parts := strings.Split(text, value)
	var out strings.Builder
	for _, part := range parts[:len(parts)-1] {
		// A dollar sign in front of a reference would escape it, so it becomes part of the value.
		before := strings.TrimRight(part, "$")
		name := "COMPOSE_" + strings.Repeat("DOLLAR_", len(part)-len(before)) + names[0]
		s.hidden[name] = part[len(before):] + value
		out.WriteString(s.conceal(before, names[1:], reference, escape) + fmt.Sprintf(reference, name))
	}
	return out.String() + s.conceal(parts[len(parts)-1], names[1:], reference, escape)
}

// setting returns a function that escapes a field's strings for the driver's config and conceals passwords in
// them.
func (s *service) setting(field string) func(string) string {
	names := s.passwordsIn(field)
	return func(text string) string { return s.conceal(text, names, "${%s}", convert.Setting) }
}
