package detect

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/Masterminds/semver/v3"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

// ByDefault ends the description of a version that the project does not name.
const ByDefault = "by default"

// series is a row of recipes/versions.yaml, which explains the fields.
type series struct {
	Default string
	Ends    time.Time
	Others  []string
}

// allSeries panics at a mistake, as loadRecipe does.
var allSeries = sync.OnceValue(func() (all map[string]series) {
	text, err := recipeFiles.ReadFile("recipes/versions.yaml")
	if err == nil {
		err = yaml.Unmarshal(text, &all)
	}
	if err != nil {
		panic("versions.yaml: " + err.Error())
	}
	return all
})

// DefaultVersion returns the default of another language, whose tools a build needs.
func (*project) DefaultVersion(language string) string { return allSeries()[language].Default }

// versionRules say where a language's version is written.
type versionRules struct {
	// Tool matches its names in .tool-versions and mise.toml, and Variable is its variable on other platforms.
	Tool, Variable string
	// Own are the files that only name a version, and Ranges the manifests, which count last.
	Own, Ranges []versionSource
	// Aliases maps names to versions.
	Aliases map[string]string
	// Numbers is how many of a version's numbers the tags of images have at most. The default is three.
	Numbers int
}

// versionSource is a value under some keys, a match of an expression, or else a file's first line.
type versionSource struct {
	File, Match string
	Keys        []string
	// Pessimistic is set if ~1.2 allows 1.3, as ~> and ~= always do.
	Pessimistic bool
}

var (
	exactVersion = lazy.Regexp(`^(?:(?:c?python|ruby|temurin|openjdk|zulu|corretto|extended)[-_@]|v|=+ *)?(\d+(?:\.\d+){0,2})(?:-?p\d+|-otp-\d+|\+.*)?$`)
	anyVersion   = lazy.Regexp(`\d+(\.\d+){0,2}`)
	pessimistic  = lazy.Regexp(`~[>=]\s*(\d+(?:\.\d+)?)([^.\d]|$)`)
	// partial matches an exclusion that Python's rules complete with zeros, where npm's would take the whole series.
	partial = lazy.Regexp(`>\s*(\d+\.\d+)([^.\d]|$)`)
)

// Version returns the tag of the language's image, and adds it to the summary.
func (p *project) Version() string {
	language := p.recipe
	for language.Version == nil {
		language = language.parent
	}
	version, from := p.chooseVersion(language)
	version = leading(version, cmp.Or(language.Version.Numbers, 3))
	seq.AddOnce(&p.Versions, fmt.Sprint(language.Name, " ", version, " ", from))
	return version
}

func (p *project) chooseVersion(language *recipe) (version, from string) {
	rules, offered := language.Version, allSeries()[path.Base(language.dir)]
	known := slices.Concat(p.list("preferred-version"), []string{offered.Default}, offered.Others)
	managers := []versionSource{
		{File: ".tool-versions", Match: `^(?:` + rules.Tool + `)\s+(\S+)`},
		{File: "*mise.toml", Match: `^(?:` + rules.Tool + `)\s*=.*?["'](.*?)["']`},
	}
	if version := rules.resolve(p.Platform.Env[rules.Variable], versionSource{}, known); version != "" {
		return version, "from " + p.Platform.File
	}
	for _, s := range slices.Concat(rules.Own, managers, rules.Ranges) {
		for _, file := range p.Files(s.File, "/"+s.File) {
			text := p.versionText(file, s)
			if version := rules.resolve(text, s, known); version != "" {
				return version, "from " + p.path(file)
			}
			if text != "" {
				p.note("Warning: %.40q in %s is no version of %s that can be chosen, so it is not used", text, p.path(file), language.Name)
			}
		}
	}
	if known[0] != offered.Default {
		return known[0], "for its older dependencies"
	}
	return known[0], ByDefault
}

func (p *project) versionText(file string, s versionSource) string {
	if len(s.Keys) > 0 {
		return strings.TrimSpace(p.Value(file, s.Keys...))
	}
	return strings.TrimSpace(firstMatch(cmp.Or(s.Match, `\S.*`), p.Code(file)))
}

// resolve returns the version for a requirement, or "". A series stands for its newest release.
func (rules *versionRules) resolve(text string, s versionSource, known []string) string {
	if text == "" {
		return ""
	}
	text = cmp.Or(rules.Aliases[strings.ToLower(text)], text)
	if exact := captured(exactVersion().FindStringSubmatch(text)); exact != "" {
		return exact
	}
	allowed, err := semver.NewConstraint(asNPMRange(text, s))
	if err != nil {
		return ""
	}
	candidates := slices.Clone(known)
	for _, named := range slices.Backward(anyVersion().FindAllString(text, -1)) {
		candidates = append(candidates, leading(named, 1), leading(named, 2), named)
	}
	for _, candidate := range candidates {
		if newest, err := semver.NewVersion(leading(candidate+".999.999", 3)); err == nil && allowed.Check(newest) {
			return candidate
		}
	}
	return ""
}

// asNPMRange translates the ranges of Python, Bundler, Composer and Mix.
func asNPMRange(text string, s versionSource) string {
	if s.Pessimistic {
		text = strings.ReplaceAll(text, "~", "~>")
	}
	text = partial().ReplaceAllString(pessimistic().ReplaceAllString(text, "^$1$2"), ">$1.0$2")
	return strings.NewReplacer("~=", "~", "===", "=", "==", "=", " or ", "||", " and ", ",", "||", "||", "|", "||", `"`, "", "'", "").Replace(text)
}

func leading(version string, count int) string {
	numbers := strings.Split(version, ".")
	return strings.Join(numbers[:min(count, len(numbers))], ".")
}
