package dockerfile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/buildkit/frontend/dockerfile/shell"

	"github.com/steppe-project/steppe/internal/lazy"
)

const defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

var (
	replacement       = lazy.Regexp(`\$\{\w+//`)
	nestedReplacement = lazy.Regexp(`\$\{\w+//[^}]*\$\{\w+//`)
)

type planner struct {
	*file
	options  Options
	plan     Plan
	global   *scope
	planned  map[int]*scope // by the index in the file; nil while the stage is being planned
	images   map[string]*scope
	expanded int // bytes
	// factors are the lengths of the word that is being expanded and of its variables. replacements counts its ${A//a/b}.
	factors      []int
	replacements int
	// usedSecret names a secret that has gone into that word.
	usedSecret string
}

// scope is the state of a stage between two instructions.
type scope struct {
	*planner
	stage  Stage
	index  int // in the plan
	image  v1.ConfigFile
	values map[string]string // of ARG
	// secrets maps the names in values to the secret that each is made from, if any.
	secrets map[string]string
	// withheld has the lines of the ENV instructions that are not stored, because of a secret.
	withheld map[string]int
	// hiding has the names whose ARG came after their ENV. As in BuildKit, the later one counts, though not in the image.
	hiding map[string]bool
	// startInterval is that of the HEALTHCHECK, for which image has no field.
	startInterval time.Duration
	ownCmd        bool
	line          int
	text          string
}

// New plans the target of a Dockerfile. It leaves out the stages that the target does not need.
func New(text []byte, o Options) (*Plan, error) {
	f, err := parse(text, o)
	if err != nil {
		return nil, err
	}
	o.Arch = cmp.Or(o.Arch, runtime.GOARCH)
	p := &planner{file: f, options: o, planned: map[int]*scope{}, images: map[string]*scope{}}
	p.global = &scope{planner: p, values: map[string]string{"TARGETSTAGE": cmp.Or(f.stages[f.target].Name, "default")}}
	for name, value := range map[string]string{"PLATFORM": "linux/" + o.Arch, "OS": "linux", "ARCH": o.Arch, "VARIANT": ""} {
		p.global.values["BUILD"+name] = value
		p.global.values["TARGET"+name] = value
	}
	for _, c := range f.args {
		if err := p.global.declare(c); err != nil {
			return nil, f.at(lineOf(c.Location()), err)
		}
	}
	target, err := p.planStage(f.target)
	if err != nil {
		return nil, err
	}
	if err := target.checkWithheld(); err != nil {
		return nil, err
	}
	p.plan.Config, p.plan.StartInterval = target.image, target.startInterval
	for _, name := range slices.Sorted(maps.Keys(o.Args)) {
		if !isProxy(name) && !p.declares(name) {
			p.plan.Warnings = append(p.plan.Warnings, fmt.Sprintf("the build argument %s is not used: %s needs ARG %[1]s", name, f.name))
		}
	}
	return &p.plan, nil
}

func (p *planner) declares(name string) bool {
	_, found := p.global.values[name]
	for _, s := range p.planned {
		_, ok := s.values[name]
		found = found || ok
	}
	return found
}

// planStage adds a stage of the file to the plan, after all that it needs.
func (p *planner) planStage(i int) (*scope, error) {
	written := p.stages[i]
	if s, begun := p.planned[i]; s != nil {
		return s, nil
	} else if begun {
		return nil, fmt.Errorf("the stage %s needs itself: copy from an earlier stage", cmp.Or(written.Name, strconv.Itoa(i)))
	}
	p.planned[i] = nil
	line := lineOf(written.Location)
	base, err := p.base(i, line)
	if err != nil {
		return nil, p.at(line, explain(written.SourceCode, err))
	}
	s := &scope{planner: p, stage: Stage{Name: written.Name, Line: line, Base: base.index}, line: line}
	s.image = v1.ConfigFile{OS: "linux", Architecture: p.options.Arch, Variant: base.image.Variant, Author: base.image.Author}
	s.image.Config = *base.image.Config.DeepCopy()
	s.image.Config.OnBuild = nil
	s.startInterval = base.startInterval
	if s.envIndex("PATH") < 0 {
		s.setEnv("PATH", defaultPath)
	}
	s.values, s.secrets, s.hiding = maps.Clone(base.values), maps.Clone(base.secrets), maps.Clone(base.hiding)
	s.withheld = maps.Clone(base.withheld)
	s.addVariables()
	for _, trigger := range base.image.Config.OnBuild {
		if err := s.trigger(trigger); err != nil {
			return nil, p.at(line, fmt.Errorf("ONBUILD %.100s: %w", trigger, err))
		}
	}
	for _, c := range written.Commands {
		s.line = lineOf(c.Location())
		if err := s.apply(c); err != nil && (!p.options.Outline || p.spend(0) != nil) {
			return nil, p.at(s.line, explain(s.text, err))
		}
	}
	p.planned[i] = p.finish(s)
	return s, nil
}

func (p *planner) finish(s *scope) *scope {
	s.index = len(p.plan.Stages)
	stage := s.stage
	p.plan.Stages = append(p.plan.Stages, &stage)
	return s
}

// base plans what the FROM of a stage names.
func (p *planner) base(i, line int) (*scope, error) {
	platform, err := p.global.expand(p.stages[i].Platform)
	if err != nil {
		return nil, err
	}
	arch, _, _ := strings.Cut(strings.NewReplacer("linux/", "", "x86_64", "amd64", "aarch64", "arm64").Replace(platform), "/")
	if arch != "" && arch != "linux" && arch != p.options.Arch && !p.options.Outline {
		return nil, fmt.Errorf("this node builds for linux/%s, and not for %s: remove --platform", p.options.Arch, platform)
	}
	name, err := p.global.expand(p.stages[i].BaseName)
	if err != nil {
		return nil, err
	}
	if (name == "" || strings.HasSuffix(name, ":")) && !p.options.Outline {
		return nil, fmt.Errorf("%s expands to %q: give its ARG a value before the first FROM", p.stages[i].BaseName, name)
	}
	if earlier := p.named(name, i); earlier != NoStage {
		return p.planStage(earlier)
	}
	if name == "scratch" {
		return &scope{index: NoStage}, nil
	}
	return p.planImage(Use{Image: name, line: line, before: `(?:^|\s)`, written: p.stages[i].BaseName})
}

func (p *planner) planImage(use Use) (*scope, error) {
	name := use.Image
	p.plan.Uses = append(p.plan.Uses, use)
	if p.images[name] == nil {
		config, err := p.options.Image(name)
		if err != nil {
			return nil, err
		}
		p.images[name] = p.finish(&scope{stage: Stage{Image: name, Line: use.line, Base: NoStage}, image: *config})
	}
	return p.images[name], nil
}

// from plans what a --from names, and returns its index in the plan.
func (s *scope) from(name string) (int, error) {
	if name == "" {
		return NoStage, nil
	}
	if strings.Contains(name, "$") {
		return 0, fmt.Errorf("--from takes no variable: add a stage FROM %s AS NAME, and use its name", name)
	}
	i, err := strconv.Atoi(name)
	if err != nil {
		i = s.named(name, len(s.stages))
	} else if i < 0 || i >= len(s.stages) {
		return 0, fmt.Errorf("there is no stage %d: they are numbered from 0 to %d", i, len(s.stages)-1)
	}
	var other *scope
	if i != NoStage {
		other, err = s.planStage(i)
	} else if other, err = s.planImage(Use{Image: name, line: s.line, before: `(?i:from)=["']?`, written: name}); err != nil {
		err = fmt.Errorf("%s is not a stage, so it was taken for an image: %w", name, err)
	}
	if err != nil {
		return 0, err
	}
	return other.index, nil
}

// trigger applies an ONBUILD instruction of the stage's base.
func (s *scope) trigger(text string) error {
	parsed, err := parser.Parse(strings.NewReader(text))
	if err != nil {
		return err
	}
	if len(parsed.AST.Children) != 1 {
		return errors.New("it must be one instruction")
	}
	c, err := instructions.ParseCommand(parsed.AST.Children[0])
	if err != nil {
		return err
	}
	return s.apply(c)
}

func (s *scope) envIndex(name string) int {
	return slices.IndexFunc(s.image.Config.Env, func(pair string) bool { return strings.HasPrefix(pair, name+"=") })
}

func (s *scope) setEnv(name, value string) {
	delete(s.hiding, name)
	if i := s.envIndex(name); i >= 0 {
		s.image.Config.Env[i] = name + "=" + value
	} else {
		s.image.Config.Env = append(s.image.Config.Env, name+"="+value)
	}
}

// Get implements shell.EnvGetter.
func (s *scope) Get(name string) (string, bool) {
	value, ok := s.values[name]
	if i := s.envIndex(name); i >= 0 && !s.hiding[name] {
		value, ok = s.image.Config.Env[i][len(name)+1:], true
	} else {
		s.usedSecret = cmp.Or(s.usedSecret, s.secrets[name])
	}
	s.factors = append(s.factors, len(value))
	if s.spend(len(value)+s.overflow()) != nil {
		return "", ok // the caller of the lexer reports it
	}
	return value, ok
}

// Keys implements shell.EnvGetter. The lexer does not call it.
func (s *scope) Keys() []string { return nil }

func (p *planner) spend(bytes int) error {
	p.expanded += bytes
	if p.expanded > maxExpanded {
		return fmt.Errorf("the variables and ports expand to more than %d MiB: look for values that are built from one another", maxExpanded>>20)
	}
	return nil
}

// overflow returns a size beyond the limit if the replacements of a word could reach that, and otherwise 0. Each may put one
// value in place of every character of another, and the lexer does that before its result can be measured.
func (p *planner) overflow() int {
	if p.replacements == 0 {
		return 0
	}
	slices.SortFunc(p.factors, func(a, b int) int { return b - a })
	p.factors = p.factors[:min(len(p.factors), p.replacements+1)]
	size := 1
	for _, factor := range p.factors {
		size *= max(factor, 1)
		if size > maxExpanded {
			return maxExpanded + 1
		}
	}
	return 0
}

// begin notes the text that is expanded next. Only replacements within one another multiply.
func (p *planner) begin(text string) {
	p.factors, p.replacements, p.usedSecret = []int{len(text)}, 0, ""
	if replacement().MatchString(text) {
		p.replacements = 1
	}
	if nestedReplacement().MatchString(text) {
		p.replacements = len(replacement().FindAllStringIndex(text, -1))
	}
}

func (s *scope) expand(word string) (string, error) {
	word, _, err := s.expandValue(word)
	return word, cmp.Or(err, s.checkNoSecret())
}

// expandValue is for the value of a variable, which may be made from a secret.
func (s *scope) expandValue(word string) (value, secret string, err error) {
	s.begin(word)
	value, _, err = shell.NewLex(s.escape).ProcessWord(word, s)
	return value, s.usedSecret, cmp.Or(s.spend(0), err)
}

func (s *scope) expandHeredoc(text string) (string, error) {
	s.begin(text)
	lexer := shell.NewLex('\\')
	lexer.SkipProcessQuotes = true
	text, _, err := lexer.ProcessWord(text, s)
	return text, cmp.Or(s.spend(0), err, s.checkNoSecret())
}
