package compose

import (
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/textfile"
)

// stage holds the facts that a Dockerfile gives about an image, which may not have been built yet.
type stage struct {
	workDir string
	env     map[string]string
	copies  [][2]string // a local path, and its place in the image
	health  *types.HealthCheckConfig
}

var (
	commentLine  = lazy.Regexp(`(?m)^\s*#.*\n`)
	continuation = lazy.Regexp(`\\[ \t\r]*\n`)
	instruction  = lazy.Regexp(`(?m)^\s*(\w+)[ \t]+((?:--\S+\s+)*)(.*\S)`)
)

// readDockerfile parses a Dockerfile up to the build's target stage. An unreadable file yields an empty stage.
func readDockerfile(b *types.BuildConfig) *stage {
	now, stages := &stage{env: map[string]string{}}, map[string]*stage{}
	if b == nil {
		return now
	}
	file := cmp.Or(b.Dockerfile, "Dockerfile")
	if !filepath.IsAbs(file) {
		file = filepath.Join(b.Context, file)
	}
	data, _ := readFile(file, maxCarried)
	text := commentLine().ReplaceAllString(cmp.Or(b.DockerfileInline, string(textfile.Decode(data))), "")
	for _, m := range instruction().FindAllStringSubmatch(continuation().ReplaceAllString(text, " "), -1) {
		words := strings.FieldsFunc(os.Expand(m[3], func(name string) string { return now.env[name] }),
			func(r rune) bool { return strings.ContainsRune(" \t[],\"'", r) })
		switch verb := strings.ToUpper(m[1]); {
		case len(words) == 0:
		case verb == "FROM":
			base := cmp.Or(stages[words[0]], &stage{env: map[string]string{}})
			now = &stage{base.workDir, maps.Clone(base.env), slices.Clone(base.copies), base.health}
			if len(words) > 1 {
				stages[words[len(words)-1]] = now
			}
		case verb == "WORKDIR":
			now.workDir = now.absolute(words[0])
		case verb == "ENV" && !strings.Contains(words[0], "="):
			now.env[words[0]] = strings.Join(words[1:], " ")
		case verb == "ENV", verb == "ARG":
			maps.Copy(now.env, types.NewMapping(strings.Fields(strings.ReplaceAll(strings.Join(words, " "), "= ", "="))))
		case (verb == "COPY" || verb == "ADD") && !strings.Contains(m[2], "--from"):
			for _, source := range words[:len(words)-1] {
				now.copies = append(now.copies, [2]string{filepath.Join(b.Context, source), now.absolute(words[len(words)-1])})
			}
		case verb == "HEALTHCHECK":
			now.health = healthOf(types.NewMapping(strings.Fields(m[2])), m[3])
		}
	}
	return cmp.Or(stages[b.Target], now)
}

func (s *stage) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", s.workDir, name)
}

func healthOf(flags types.Mapping, text string) *types.HealthCheckConfig {
	_, command, ok := strings.Cut(text, " ")
	if !ok { // HEALTHCHECK NONE
		return nil
	}
	period := func(flag string) *types.Duration {
		d, _ := time.ParseDuration(flags[flag]) // zero is the default
		return (*types.Duration)(&d)
	}
	retries, _ := strconv.ParseUint(flags["--retries"], 10, 16)
	h := &types.HealthCheckConfig{
		Test: []string{"CMD-SHELL", strings.TrimSpace(command)}, Interval: period("--interval"),
		Timeout: period("--timeout"), StartPeriod: period("--start-period"), Retries: &retries,
	}
	if words := []string{}; json.Unmarshal([]byte(command), &words) == nil {
		h.Test = append([]string{"CMD"}, words...)
	}
	return h
}

// inheritHealth fills in the service's unset health check settings from its Dockerfile.
func (s *service) inheritHealth() {
	own, h := cmp.Or(s.HealthCheck, &types.HealthCheckConfig{}), s.stage.health
	if h != nil && !own.Disable && len(own.Test) == 0 {
		h.Interval, h.Timeout = cmp.Or(own.Interval, h.Interval), cmp.Or(own.Timeout, h.Timeout)
		h.StartPeriod, h.Retries = cmp.Or(own.StartPeriod, h.StartPeriod), cmp.Or(own.Retries, h.Retries)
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
