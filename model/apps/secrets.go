package apps

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
)

// KnownKeys matches the keys of Stripe, OpenAI and Anthropic, GitHub, GitLab, Slack and Amazon.
const KnownKeys = `([sr]k_(live|test)_|whsec_|sk-|gh[pousr]_|github_pat_|glpat-|xox[abps]-)[\w-]{16,}|AKIA[0-9A-Z]{16}`

var (
	secretName  = lazy.Regexp(`(?i)pass|secret|token|credential|private|salt|(key|_pwd?|auth|dsn)(_|$)|^SERVICE_((REAL)?BASE64|HEX)_`)
	secretValue = lazy.Regexp(`(?i):\S+@|(password|pwd|secret|token)["']?\s*[=:]|PRIVATE KEY|^(` + KnownKeys + `)$`)
)

// LooksSecret reports whether an environment variable seems to hold a password or a key. Every way of setting a variable asks it.
func LooksSecret(name, value string) bool {
	return value != "" && (secretName().MatchString(name) && !strings.HasSuffix(name, "_FILE") || secretValue().MatchString(value))
}

// PublicNames matches the names of the variables that frameworks write into the code that browsers get.
const PublicNames = `(VITE|((NEXT|NUXT|EXPO)_)?PUBLIC|REACT_APP|VUE_APP|GATSBY)_\w+`

var publicName = lazy.Regexp("^" + PublicNames + "$")

// IsPublic reports whether a variable has one of the PublicNames. Builds always get those.
func IsPublic(name string) bool { return publicName().MatchString(name) }

// SecretNames returns the environment variables that a job's tasks get from encrypted variables.
func SecretNames(job *model.Job) (names []string) {
	for _, s := range job.Settings {
		if s.Secret {
			names = append(names, s.Name)
		}
	}
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			names = append(names, Unit{Task: t}.templated()...)
		}
	}
	return names
}

// PlainSecrets returns the variables in a task's env block that look secret, and are neither references nor switches.
func PlainSecrets(t *model.Task) (names []string) {
	const shortest = 6 // "false", "none" and most numbers are shorter
	for name, value := range t.Env {
		if len(value) >= shortest && !strings.Contains(value, "${") && !strings.HasPrefix(value, "/") && LooksSecret(name, value) {
			names = append(names, name)
		}
	}
	return names
}

// Unsealed names the variables that are secrets in a job now, and text in an earlier version.
func Unsealed(earlier, now *model.Job) (names []string) {
	for _, name := range SecretNames(now) {
		if slices.ContainsFunc(Units(earlier), func(u Unit) bool { return u.Task.Env[name] != "" }) && !slices.Contains(SecretNames(earlier), name) {
			names = append(names, name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
