package compose

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/images"
)

var commentLine = lazy.Regexp(`(?m)^\s*#.*\n`)

// builder has a project's images built, each after those that it is made from.
type builder struct {
	p           *project
	secretFiles []string
	// byRequest lets services with the same build section share an image.
	byRequest, byService map[string]convert.Built
}

func (p *project) buildImages(services []*service) error {
	b := &builder{p: p, secretFiles: slices.Clone(p.options.EnvFiles), byRequest: map[string]convert.Built{}, byService: map[string]convert.Built{}}
	for _, secret := range p.Secrets {
		b.secretFiles = append(b.secretFiles, secret.File)
	}
	for _, s := range p.AllServices() {
		b.secretFiles = append(b.secretFiles, seq.Map(s.EnvFiles, func(f types.EnvFile) string { return f.Path })...)
	}
	for _, s := range services {
		if err := b.build(s, nil); err != nil {
			return err
		}
	}
	return nil
}

// build builds a service once. waiting is the chain of services that has led to it.
func (b *builder) build(s *service, waiting []string) error {
	if _, done := b.byService[s.Name]; done || b.p.options.Build == nil || s.Build == nil || !filepath.IsAbs(s.Build.Context) { // or it is a repository
		return nil
	}
	if i := slices.Index(waiting, s.Name); i >= 0 {
		return fmt.Errorf("%s: these services are built from each other: %s -> %s; give one of them another base image",
			s.at("build"), strings.Join(waiting[i:], " -> "), s.Name)
	}
	request := s.buildRequest()
	for _, use := range readDockerfile(s.Build).uses {
		base, image := s.baseNamed(use.Image)
		if base != nil {
			if err := b.build(base, append(waiting, s.Name)); err != nil {
				return err
			}
			image = cmp.Or(b.byService[base.Name].Image, base.image())
			request.Arch = cmp.Or(request.Arch, b.byService[base.Name].Arch)
		}
		if image != "" {
			request.Bases[use.Image] = image
		}
	}
	s.noteUnusedContexts(request.Bases)
	key := fmt.Sprintf("%#v", request)
	built := b.byRequest[key]
	if built.Image == "" {
		request.Image, request.SecretFiles = s.image(), b.secretFiles
		var err error
		if built, err = b.p.options.Build(request); err != nil {
			return fmt.Errorf("%s: %w", s.at("build"), err)
		}
	}
	b.byRequest[key], b.byService[s.Name], s.builtImage = built, built, built.Image
	if built.Arch != "" {
		s.Platform = "linux/" + built.Arch
	}
	return nil
}

func sameImage(a, b string) bool { return a == b || images.Canonical(a) == images.Canonical(b) }

// dockerName is the name that Docker Compose gives to the image that it builds for a service.
func (s *service) dockerName() string { return cmp.Or(s.Image, s.p.Name+"-"+s.Name) }

// baseNamed returns the service or the other image that a name in the service's Dockerfile stands for, if any.
func (s *service) baseNamed(name string) (base *service, image string) {
	for _, key := range keys(s.Build.AdditionalContexts) {
		switch kind, target, _ := strings.Cut(s.Build.AdditionalContexts[key], ":"); {
		case !sameImage(key, name):
		case kind == "service": // it may be in a profile that does not run
			return cmp.Or(s.p.services[target], &service{ServiceConfig: s.p.AllServices()[target], p: s.p}), ""
		case kind == "docker-image":
			image = strings.TrimPrefix(target, "//")
		}
	}
	name = cmp.Or(image, name)
	if sameImage(name, s.dockerName()) { // it extends the registry's image of its own name
		return nil, image
	}
	for _, key := range keys(s.p.services) {
		if other := s.p.services[key]; other.Build != nil && sameImage(name, other.dockerName()) {
			return other, ""
		}
	}
	return nil, image
}

func (s *service) noteUnusedContexts(bases map[string]string) {
	for name := range s.Build.AdditionalContexts {
		if !slices.ContainsFunc(keys(bases), func(base string) bool { return sameImage(base, name) }) {
			s.note("build.additional_contexts", differs, "the build does without %s: only service: and docker-image:// work, in the place of an image", name)
		}
	}
}

func (s *service) buildRequest() convert.Build {
	c := s.Build
	b := convert.Build{
		Context: s.p.shown(c.Context), Inline: c.DockerfileInline, Target: c.Target, NoCache: c.NoCache, Bases: map[string]string{},
		Args: c.Args.ToMapping(), Secrets: map[string][]byte{}, Arch: archNames.Replace(strings.Split(s.Platform+"/", "/")[1]),
	}
	if c.Dockerfile != "Dockerfile" {
		b.Dockerfile = s.p.shown(dockerfileOf(c))
	}
	for _, ref := range c.Secrets {
		id, secret := cmp.Or(ref.Target, ref.Source), s.p.Secrets[ref.Source]
		if value, set := s.p.env[secret.Environment]; set {
			b.Secrets[id] = []byte(value)
		} else if data, err := readFile(secret.File, maxCarried); err == nil {
			b.Secrets[id] = data
		} else {
			s.note("build.secrets", differs, "the build does without %s: its variable is not set, or its file cannot be read", ref.Source)
		}
	}
	return b
}

func dockerfileOf(b *types.BuildConfig) string {
	if filepath.IsAbs(b.Dockerfile) {
		return b.Dockerfile
	}
	return filepath.Join(b.Context, cmp.Or(b.Dockerfile, "Dockerfile"))
}

// stage holds the facts that a Dockerfile gives about an image, which may not have been built yet.
type stage struct {
	copies [][2]string // a local path, and its place in the image
	health *types.HealthCheckConfig
	uses   []dockerfile.Use
}

// readDockerfile describes a build's target, without its base images. A faulty file yields an empty stage, and the build reports it.
func readDockerfile(b *types.BuildConfig) *stage {
	s := &stage{}
	if b == nil {
		return s
	}
	data, _ := readFile(dockerfileOf(b), maxCarried)
	plan, err := dockerfile.Outline([]byte(cmp.Or(b.DockerfileInline, string(data))), b.Target, b.Args.ToMapping())
	if err != nil {
		return s
	}
	s.uses = plan.Uses
	for i := len(plan.Stages) - 1; i != dockerfile.NoStage; i = plan.Stages[i].Base {
		for _, step := range plan.Stages[i].Steps {
			if c := step.Copy; c != nil && c.From == dockerfile.NoStage {
				for _, source := range c.Sources {
					s.copies = append(s.copies, [2]string{filepath.Join(b.Context, source), c.Dest})
				}
			}
		}
	}
	if h := plan.Config.Config.Healthcheck; h != nil && len(h.Test) > 1 {
		s.health = &types.HealthCheckConfig{
			Test: h.Test, Interval: new(types.Duration(h.Interval)), Timeout: new(types.Duration(h.Timeout)),
			StartPeriod: new(types.Duration(h.StartPeriod)), StartInterval: new(types.Duration(plan.StartInterval)), Retries: new(uint64(max(0, h.Retries))),
		}
	}
	return s
}

// inheritHealth fills in the service's unset health check settings from its Dockerfile.
func (s *service) inheritHealth() {
	own, h := cmp.Or(s.HealthCheck, &types.HealthCheckConfig{}), s.stage.health
	if h != nil && !own.Disable && len(own.Test) == 0 {
		h.Interval, h.Timeout = cmp.Or(own.Interval, h.Interval), cmp.Or(own.Timeout, h.Timeout)
		h.StartPeriod, h.Retries = cmp.Or(own.StartPeriod, h.StartPeriod), cmp.Or(own.Retries, h.Retries)
		h.StartInterval = cmp.Or(own.StartInterval, h.StartInterval)
		s.HealthCheck = h
		s.note("build", mapped, "the Dockerfile's HEALTHCHECK is the health check")
	}
}

// imageHas reports whether the build puts a mount's source at its target.
func (s *service) imageHas(v types.ServiceVolumeConfig) bool {
	return slices.ContainsFunc(s.stage.copies, func(c [2]string) bool {
		return within(v.Source, c[0]) && path.Join(c[1], strings.TrimPrefix(v.Source, c[0])) == path.Clean(v.Target) &&
			(v.Source == c[0] || !s.ignores(v.Source))
	})
}

// ignores reports whether .dockerignore may keep a directory out of the image.
func (s *service) ignores(dir string) bool {
	data, _ := readFile(filepath.Join(s.Build.Context, ".dockerignore"), maxCarried)
	for pattern := range strings.FieldsSeq(commentLine().ReplaceAllString(string(data), "")) {
		pattern = path.Base(strings.TrimSuffix(strings.TrimSuffix(pattern, "/**"), "/*"))
		for name := range strings.SplitSeq(strings.TrimPrefix(dir, s.Build.Context), "/") {
			if ok, _ := path.Match(pattern, name); ok {
				return true
			}
		}
	}
	return false
}
