package declare

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/sealing"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// openAll opens the blocks on all cores, because each value takes an exchange of keys. Their tasks report what fails, to those who
// may know it.
func (c *change) openAll() error {
	readable := seq.Select(c.blocks(), func(d *declaration) bool { return rows[d.Kind].reads(c.who, d.Key) == nil })
	return inParallel(readable, func(d *declaration) error {
		_ = c.open(d)
		return nil
	})
}

// open decrypts the sealed values of a block and notes its secrets, once.
func (c *change) open(d *declaration) error {
	if d.secrets != nil {
		return d.unopened
	}
	d.secrets = map[string]string{}
	d.unopened = kinds.ReplaceValues(d.Kind, d.spec, func(v kinds.Value) (text string, err error) {
		open := func(sealed string) string {
			value, failure := c.unseal(d.Key, sealed)
			d.secrets[value], err = sealed, cmp.Or(err, failure)
			return value
		}
		if v.IsSecret && kinds.IsSealed(v.Text) { // also a damaged one, or one with the line end of its file
			text = open(strings.TrimSpace(v.Text))
			return text, err
		}
		v.ReplaceSecrets(nil, func(secret string) string {
			d.secrets[secret], d.inClear = cmp.Or(d.secrets[secret], secret), append(d.inClear, secret)
			return secret
		})
		if !kinds.HasSealed(v.Text) {
			return v.Text, nil
		}
		text = kinds.SealedValues().ReplaceAllStringFunc(v.Text, open)
		return text, err
	})
	kinds.JoinVariables(d.spec)
	return d.unopened
}

func (s *stage) unseal(key kinds.Key, text string) (string, error) {
	keys, err := s.keys()
	if err != nil {
		return "", err
	}
	return s.opened.Open(keys, key, text)
}

// remembered returns the sealed texts of an object's record by their values.
func (s *stage) remembered(key kinds.Key) map[string]string {
	return s.valuesOf(key, s.record(key).Sealed)
}

func (s *stage) valuesOf(key kinds.Key, sealed []string) map[string]string {
	texts := map[string]string{}
	for _, text := range sealed {
		if value, err := s.unseal(key, text); err == nil { // otherwise its key is lost, and the value is sealed anew
			texts[value] = text
		}
	}
	return texts
}

// sealer seals the secrets of one object, with the texts that they have had.
type sealer struct {
	*stage
	key kinds.Key
	// texts has the sealed texts by their values, and used those that seal has returned.
	texts, used map[string]string
	isNew       bool
	err         error
}

func (s *stage) newSealer(key kinds.Key, texts map[string]string) *sealer {
	return &sealer{stage: s, key: key, texts: texts, used: map[string]string{}}
}

// seal returns the sealed text of a value. It leaves a failure in err.
func (s *sealer) seal(value string) string {
	if s.texts[value] == "" && s.err == nil {
		var keys []*sealing.Key
		if keys, s.err = s.keys(); s.err == nil {
			s.texts[value], s.err = sealing.Seal(keys[0].Public(), s.key, value)
		}
		s.isNew = true
	}
	s.used[value] = s.texts[value]
	return s.texts[value]
}

// sealAll seals the secrets of a job or a block, and the copies of those and of other known ones within its texts.
func (s *sealer) sealAll(spec any, known []string) error {
	known = secretsIn(s.key, spec, slices.Concat(known, seq.SortedKeys(s.texts)))
	return kinds.ReplaceValues(s.key.Kind, spec, func(v kinds.Value) (string, error) {
		text := v.ReplaceSecrets(known, s.seal)
		return text, s.err
	})
}

// secretsIn appends the secrets of a job or a block to a list.
func secretsIn(key kinds.Key, spec any, list []string) []string {
	_ = kinds.ReplaceValues(key.Kind, spec, func(v kinds.Value) (string, error) { // it changes nothing
		return v.ReplaceSecrets(nil, func(secret string) string {
			list = append(list, secret)
			return secret
		}), nil
	})
	return list
}

// secretsOf returns the values that a block has as secrets, and those that earlier versions of it have had.
func (c *change) secretsOf(d *declaration) []string {
	return append(seq.SortedKeys(d.secrets), seq.SortedKeys(c.remembered(d.Key))...)
}

// hiddenJobs returns copies of two versions of a job without their secrets. Those that only the second has are marked as new.
func hiddenJobs(before, after *model.Job, known []string) (_, _ *model.Job) {
	had := map[string]bool{}
	hide := func(job *model.Job, replace func(string) string) *model.Job {
		job = job.Copy()
		_ = kinds.ReplaceValues(kinds.KindJob, job, func(v kinds.Value) (string, error) { return v.ReplaceSecrets(known, replace), nil }) // it does not fail
		return job
	}
	before = hide(before, func(secret string) string {
		had[secret] = true
		return kinds.Hidden
	})
	return before, hide(after, func(secret string) string {
		if had[secret] {
			return kinds.Hidden
		}
		return "(new secret)"
	})
}

// hideValues takes out of fields the known secrets and the variables that look secret, because plans end up in the logs of pipelines.
func (c *change) hideValues(d *declaration, fields []kinds.Field, looksSecret func(name, value string) bool) []kinds.Field {
	if len(fields) == 0 {
		return nil
	}
	known := c.secretsOf(d)
	for i, f := range fields {
		_, name, isVariable := strings.Cut(f.Path, "env.")
		for _, value := range []*string{&fields[i].Old, &fields[i].New} {
			if text, err := strconv.Unquote(*value); err == nil && isVariable && looksSecret(name, text) {
				*value = kinds.Hidden
			}
			if *value != kinds.Hidden {
				*value = kinds.Without(*value, known)
			}
		}
	}
	return fields
}
