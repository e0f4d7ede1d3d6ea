package dockerfile

import (
	"fmt"
	"maps"
	"slices"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"

	"github.com/steppe-project/steppe/internal/seq"
)

// Variable is an environment variable of the app that is being built.
type Variable struct {
	Value string
	// Always gives it to every RUN, also without an ARG. A Secret reaches RUN, and nothing that is stored in the image.
	Always, Secret bool
}

// Arguments returns the sorted names that a Dockerfile declares with ARG.
func Arguments(text []byte, o Options) (names []string, err error) {
	f, err := parse(text, o)
	if err != nil {
		return nil, err
	}
	declarations := slices.Clone(f.args)
	for _, stage := range f.stages {
		for _, c := range stage.Commands {
			if arg, ok := c.(*instructions.ArgCommand); ok {
				declarations = append(declarations, arg)
			}
		}
	}
	for _, c := range declarations {
		for _, arg := range c.Args {
			names = append(names, arg.Key)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// addVariables gives a new stage those that need no ARG. An ENV goes before them.
func (s *scope) addVariables() {
	for name, v := range s.options.Variables {
		if _, inherited := s.values[name]; v.Always && !inherited {
			value, secret, _ := s.given(name)
			seq.Put(&s.values, name, value)
			seq.Put(&s.secrets, name, secret)
		}
	}
}

// given returns the value that an argument gets from outside, and its name if that is a secret.
func (s *scope) given(name string) (value, secret string, ok bool) {
	if value, ok := s.options.Args[name]; ok {
		return value, "", true
	}
	v, ok := s.options.Variables[name]
	if v.Secret {
		secret = name
	}
	return v.Value, secret, ok
}

func (s *scope) declare(c *instructions.ArgCommand) (err error) {
	for _, arg := range c.Args {
		value, secret, ok := s.given(arg.Key)
		if !ok && arg.Value != nil {
			ok = true
			value, secret, err = s.expandValue(*arg.Value)
		} else if !ok {
			value, ok = s.global.values[arg.Key]
			secret = s.global.secrets[arg.Key]
		}
		if err != nil {
			return err
		}
		if ok {
			s.setArg(arg.Key, value, secret)
		}
	}
	return nil
}

func (s *scope) setArg(name, value, secret string) {
	seq.Put(&s.values, name, value)
	seq.Put(&s.secrets, name, secret)
	seq.Put(&s.hiding, name, true)
}

// env applies an ENV instruction. A value that is made from a secret holds like an ARG, for the build only.
func (s *scope) env(c *instructions.EnvCommand) (err error) {
	pairs := make([]struct{ name, value, secret string }, len(c.Env))
	for i, pair := range c.Env { // none of them sees another
		if pairs[i].name, err = s.expand(pair.Key); err != nil {
			return err
		}
		if pairs[i].value, pairs[i].secret, err = s.expandValue(pair.Value); err != nil {
			return err
		}
	}
	for _, pair := range pairs {
		if pair.secret == "" {
			s.setEnv(pair.name, pair.value)
			delete(s.withheld, pair.name)
			continue
		}
		s.setArg(pair.name, pair.value, pair.secret)
		seq.Put(&s.withheld, pair.name, s.line)
	}
	return nil
}

// checkWithheld refuses an image that would lack an ENV which is made from a secret, unless the running app gets that variable anyway.
func (s *scope) checkWithheld() error {
	for _, name := range slices.Sorted(maps.Keys(s.withheld)) {
		if _, given := s.options.Variables[name]; !given {
			return s.at(s.withheld[name], fmt.Errorf("ENV %s would store the secret %s in the image: give the app %[1]s itself with steppe env set -build, "+
				"or write ARG if only the build needs it. If %[2]s is no secret, set it again with -plain", name, s.secrets[name]))
		}
	}
	return nil
}

// checkNoSecret refuses the text that was just expanded if it has a secret.
func (s *scope) checkNoSecret() error {
	if s.usedSecret == "" {
		return nil
	}
	return fmt.Errorf("%s is one of the app's secrets, which only RUN may use: if it is no secret, set it again with -plain", s.usedSecret)
}
