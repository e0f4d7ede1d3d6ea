package declare

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/internal/sealing"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

// openAll opens the blocks on all cores, because each value takes an exchange of keys. Their tasks report what fails, to those who
// may know it.
func (c *change) openAll() {
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for _, d := range c.declared {
		if d.spec != nil && rows[d.Kind].reads(c.who, d.Key) == nil {
			group.Go(func() error { return c.open(d) })
		}
	}
	_ = group.Wait()
}

// open decrypts the sealed values of a block, once.
func (c *change) open(d *declaration) error {
	if d.secrets != nil || d.unopened != nil {
		return d.unopened
	}
	texts := map[string]string{}
	open := func(text string) (value string, err error) {
		value = text
		if kinds.IsSealed(text) {
			if value, err = c.unseal(d.Key, text); err != nil {
				return "", err
			}
		}
		texts[value] = text
		return value, nil
	}
	var err error
	if job, isJob := d.spec.(*model.Job); isJob {
		err = replaceInJob(job, func(text string, _ bool) (string, error) {
			if !kinds.IsSealed(text) {
				return text, nil
			}
			return open(text)
		})
	} else {
		err = kinds.Named(d.Kind).ReplaceSecrets(d.spec, open)
	}
	d.secrets, d.unopened = texts, err
	return err
}

func (s *stage) unseal(key kinds.Key, text string) (string, error) {
	keys, err := s.keys()
	if err != nil {
		return "", err
	}
	return sealing.Open(keys, key, text)
}

// sealed returns the secrets that the block has in sealed form.
func (d *declaration) sealed() (texts []string) {
	for _, text := range d.secrets {
		if kinds.IsSealed(text) {
			texts = append(texts, text)
		}
	}
	slices.Sort(texts)
	return texts
}

// sealedTexts returns the texts that export is to use: those of the block, and the earlier ones of values that it has in clear.
func (c *change) sealedTexts(d *declaration, have *kinds.Record) []string {
	texts := d.sealed()
	if len(texts) == len(d.secrets) {
		return texts
	}
	for value, text := range c.remembered(have) {
		if d.secrets[value] == value {
			texts = append(texts, text)
		}
	}
	slices.Sort(texts)
	return texts
}

// remembered returns the sealed texts of a record by their values.
func (s *stage) remembered(r *kinds.Record) map[string]string {
	texts := map[string]string{}
	for _, text := range r.Sealed {
		if value, err := s.unseal(r.Key, text); err == nil { // otherwise its key is lost, and the value is sealed anew
			texts[value] = text
		}
	}
	return texts
}

// replaceInJob puts what replace returns in the place of each text in the variables and the configuration of a job's tasks.
func replaceInJob(job *model.Job, replace func(text string, looksSecret bool) (string, error)) (err error) {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			suspects := apps.PlainSecrets(t)
			for name, text := range t.Env {
				if t.Env[name], err = replace(text, slices.Contains(suspects, name)); err != nil {
					return fmt.Errorf("env.%s: %w", name, err)
				}
			}
			if _, err := replaceInConfig(t.Config, "", replace); err != nil {
				return fmt.Errorf("config: %w", err)
			}
		}
	}
	return nil
}

func replaceInConfig(value any, name string, replace func(string, bool) (string, error)) (_ any, err error) {
	switch value := value.(type) {
	case string:
		return replace(value, name == "password" && value != "" && !strings.Contains(value, "${"))
	case []any:
		for i := 0; i < len(value) && err == nil; i++ {
			value[i], err = replaceInConfig(value[i], name, replace)
		}
	case map[string]any:
		for _, key := range seq.SortedKeys(value) {
			if value[key], err = replaceInConfig(value[key], key, replace); err != nil {
				break
			}
		}
	}
	return value, err
}

// hidden returns a copy of a job without its secrets. Those that before lacks are marked as new, unless that is nil.
func hidden(job *model.Job, d *declaration, before *model.Job) *model.Job {
	known := map[string]bool{}
	if before != nil {
		_ = replaceInJob(before.Copy(), func(text string, _ bool) (string, error) { // it does not fail
			known[text] = true
			return text, nil
		})
	}
	job = job.Copy()
	_ = replaceInJob(job, func(text string, looksSecret bool) (string, error) { // likewise
		switch _, isSecret := d.secrets[text]; {
		case !isSecret && !looksSecret:
			return text, nil
		case before != nil && !known[text]:
			return "(new secret)", nil
		}
		return kinds.Hidden, nil
	})
	return job
}

// hideValues takes out of fields the plain variables that look secret, because plans end up in the logs of pipelines.
func hideValues(fields []kinds.Field, looksSecret func(name, value string) bool) []kinds.Field {
	for i, f := range fields {
		_, name, isVariable := strings.Cut(f.Path, "env.")
		for _, value := range []*string{&fields[i].Old, &fields[i].New} {
			if text, err := strconv.Unquote(*value); err == nil && isVariable && looksSecret(name, text) {
				*value = kinds.Hidden
			}
		}
	}
	return fields
}
