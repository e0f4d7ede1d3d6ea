package dockerfile

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/moby/buildkit/frontend/dockerfile/instructions"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

var (
	almostJSON = lazy.Regexp(`^\[(\s*["'“‘„].*,.*|\S+)\]\s*(#.*)?$`)
	portRange  = lazy.Regexp(`^(?:.*:)?(\d+)(?:-(\d+))?(?:/(tcp|udp|sctp))?$`)
)

// apply expands an instruction, and adds it to the stage's steps or to its configuration.
func (s *scope) apply(command instructions.Command) error {
	s.text = strings.Join(strings.FieldsFunc(fmt.Sprint(command), func(r rune) bool { return r == ' ' || r == '\t' }), " ")
	switch c := command.(type) {
	case *instructions.ArgCommand:
		return s.declare(c)
	case *instructions.EnvCommand:
		return s.env(c)
	}
	if c, ok := command.(instructions.SupportsSingleWordExpansion); ok {
		if err := c.Expand(s.expand); err != nil {
			return err
		}
	}
	switch c := command.(type) {
	case *instructions.RunCommand:
		return s.run(c)
	case *instructions.CopyCommand:
		return s.copy(c)
	case *instructions.AddCommand:
		return s.addFiles(c)
	case *instructions.WorkdirCommand:
		s.image.Config.WorkingDir = s.absolute(c.Path)
		if s.image.Config.WorkingDir != "/" {
			s.step(Step{Mkdir: &Mkdir{Path: s.image.Config.WorkingDir, User: s.image.Config.User}})
		}
		return nil
	}
	return s.configure(command)
}

func (s *scope) configure(command instructions.Command) error {
	config := &s.image.Config
	switch c := command.(type) {
	case *instructions.LabelCommand:
		for _, pair := range c.Labels {
			seq.Put(&config.Labels, pair.Key, pair.Value)
		}
	case *instructions.VolumeCommand:
		for _, name := range c.Volumes {
			if name == "" || strings.HasPrefix(name, "[") {
				return fmt.Errorf(`%q is no path: write VOLUME /data or VOLUME ["/data"]`, name)
			}
			seq.Put(&config.Volumes, name, struct{}{})
		}
	case *instructions.CmdCommand:
		config.Cmd = s.commandLine(c.ShellDependantCmdLine)
		s.ownCmd = true
	case *instructions.EntrypointCommand:
		config.Entrypoint = s.commandLine(c.ShellDependantCmdLine)
		if !s.ownCmd {
			config.Cmd = nil
		}
	case *instructions.HealthCheckCommand:
		h := c.Health
		config.Healthcheck = &v1.HealthConfig{Test: h.Test, Interval: h.Interval, Timeout: h.Timeout, StartPeriod: h.StartPeriod, Retries: h.Retries}
		s.startInterval = h.StartInterval
		if h.StartInterval != 0 {
			s.warn("--start-interval counts for the app that is deployed from this Dockerfile, but is not kept in the image")
		}
	case *instructions.ExposeCommand:
		return s.expose(c.Ports)
	case *instructions.UserCommand:
		config.User = c.User
	case *instructions.StopSignalCommand:
		config.StopSignal = c.Signal
	case *instructions.ShellCommand:
		config.Shell = c.Shell
	case *instructions.OnbuildCommand:
		config.OnBuild = append(config.OnBuild, c.Expression)
	case *instructions.MaintainerCommand:
		s.image.Author = c.Maintainer
	default:
		return fmt.Errorf("%s is not supported", command.Name())
	}
	return nil
}

func (s *scope) expose(words []string) error {
	ports, err := s.expand(strings.Join(words, " "))
	if err != nil {
		return err
	}
	for word := range strings.FieldsSeq(strings.ToLower(ports)) {
		m := portRange().FindStringSubmatch(word)
		if m == nil {
			return fmt.Errorf("%q is no port: write 80, 53/udp or 8000-8010", word)
		}
		first, _ := strconv.Atoi(m[1]) // an overflow gives the largest number
		last, _ := strconv.Atoi(cmp.Or(m[2], m[1]))
		if first > last || last > 65535 {
			return fmt.Errorf("%q is out of range: ports go up to 65535, and the lower one comes first", word)
		}
		if err := s.spend((last - first) * len("65535/tcp")); err != nil {
			return err
		}
		for port := first; port <= last; port++ {
			seq.Put(&s.image.Config.ExposedPorts, fmt.Sprintf("%d/%s", port, cmp.Or(m[3], "tcp")), struct{}{})
		}
	}
	return nil
}

func (s *scope) commandLine(c instructions.ShellDependantCmdLine) []string {
	if !c.PrependShell {
		return c.CmdLine
	}
	line := strings.Join(c.CmdLine, " ")
	if almostJSON().MatchString(line) {
		s.warn(`this is not a JSON list, so a shell gets it as it is: write ["program", "argument"], with plain double quotes`)
	}
	if len(s.image.Config.Shell) == 0 {
		return []string{"/bin/sh", "-c", line}
	}
	return append(slices.Clone(s.image.Config.Shell), line)
}

func (s *scope) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", s.image.Config.WorkingDir, name)
}

func (s *scope) warn(text string) {
	s.plan.Warnings = append(s.plan.Warnings, fmt.Sprintf("%s:%d: %s", s.name, s.line, text))
}
