package apps

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
)

// KnownKeys matches the keys of Stripe, OpenAI and Anthropic, GitHub, GitLab, Slack and Amazon.
const KnownKeys = `([sr]k_(live|test)_|whsec_|sk-|gh[pousr]_|github_pat_|glpat-|xox[abps]-)[\w-]{16,}|AKIA[0-9A-Z]{16}`

// Hidden stands in for a value that its reader may not see.
const Hidden = "(secret)"

// SecretNouns matches the words that mean a secret wherever they stand, even in the name of a web page.
const SecretNouns = `password|passwd|secret|credential`

// The last word of a name often says what the value is. With one of describing, the name is about a secret and not of one, as in TOKEN_TTL.
const (
	describing = `file|path|dir|folder|ur[il]|hosts?|domain|port|name|prefix|env|type|mode|method|mechanism|source|provider|driver|algorithm|` +
		`ttl|expiry|expiration|expires_in|lifetime|timeout|seconds|minutes|hours|days|length|rounds`
	naming = `user|username|db|database|root|bucket|client|connection|module|app|charset|collation|opts|options|color`
)

var (
	// secretWord is the only list of the words that announce a secret. The short ones must end a word, unlike in KEYCLOAK and AUTHOR.
	secretWord = lazy.Regexp(`(?i)` + SecretNouns + `|pass|token|private|salt|pepper|bearer|hook|identified|mnemonic|` +
		`(key|pwd|auth|authorization|dsn|(\b|_)(pw|pin|otp|cred))s?([^a-z]|$)|(cookie|jwt|(access|invite)_code)$|^SERVICE_((REAL)?BASE64|HEX)_`)
	secretNoun  = lazy.Regexp(`(?i)` + SecretNouns)
	aboutSecret = lazy.Regexp(`(?i)_(` + describing + `)$|(?-i:^(OLD)?PWD$)`)
	// secretPlace matches the addresses that admit whoever knows them.
	secretPlace = lazy.Regexp(`(?i)(hook|secret|private)_(ur[il]|path)$`)
	settingName = lazy.Regexp(`(?i)(^(pg)?|_)(` + describing + `|` + naming + `)$`)
	versionName = lazy.Regexp(`(?i)(^|_)(commit|sha|revision|version|release|tag|digest|image)$`)
	hump        = lazy.Regexp(`([a-z])([A-Z])`)

	credential = lazy.Regexp(`(?i):\S+@|PRIVATE KEY|^(` + KnownKeys + `)$`)
	// option matches the name in NAME=value and NAME: value, but not a host with its port.
	option   = lazy.Regexp(`([\w.-]+)["']?\s*(=|:\D)`)
	isSwitch = lazy.Regexp(`(?i)^(|true|false|yes|no|on|off|none|null|0|1)$`)

	word = lazy.Regexp(`[a-zA-Z0-9]+([!#$^]+[a-zA-Z0-9]+)*`)
	// ordinaryWord matches a word, also in camel case, a number with its unit, and an abbreviation such as s3 or HS256.
	ordinaryWord = lazy.Regexp(`^([a-zA-Z]{1,7}|[A-Z]{1,15}|([A-Z][a-z]{2,14}|[a-z]{3,15})([A-Z][a-z]{3,14}|[A-Z]{2,4}[a-z]{5,14})*[A-Z]{0,3}|` +
		`\d{1,10}[a-zA-Z]{0,3}|(\d{1,2}[hms])+|[a-zA-Z]{1,3}\d{1,3}[a-z]?|[a-zA-Z]{4,5}\d)$`)
	consonants = lazy.Regexp(`(?i)[b-df-hj-np-tv-xz]{7}`)
)

// IsSecret is the rule that marks a new environment variable, however it was entered. In doubt a value is a secret: it is plain only
// if nothing about it looks secret, and it consists of ordinary words and numbers.
func IsSecret(name, value string) bool {
	switch {
	case isSwitch().MatchString(value) || IsBuildSetting(name):
		return false
	case IsPublic(name) && !secretNoun().MatchString(name): // every visitor gets it
		return false
	}
	return LooksSecret(name, value) || !isOrdinary(name, value) && !versionName().MatchString(name)
}

// IsSecretWith returns the mark that a variable has after it is given a value. A secret stays one, and a plain value that is repeated
// stays plain, so a deploy never undoes the user's choice. A variable that does not exist yet has only its name.
func (v Variable) IsSecretWith(value string) bool {
	return v.Secret || value != v.Value && IsSecret(v.Name, value)
}

// IsSecretInFile is IsSecretWith for a value that a new version of the unit's file brings. The unit is empty if it does not exist yet.
func (u Unit) IsSecretInFile(name, value string) bool {
	if u.Task == nil || value == "" {
		return IsSecret(name, value)
	}
	// A plain value under a setting stays where it is, because moving it would end the setting.
	file := escaped().ReplaceAllString(cmp.Or(u.Setting(KindEnv, name), &model.Setting{}).File, "$1")
	if file == "="+value || file == "="+Hidden && !LooksSecret(name, value) {
		return false
	}
	v := u.Variable(name)
	wasSecret := u.isTemplated(name) || u.Setting(KindWithheld, name) != nil
	return v.IsSecretWith(value) || wasSecret && value != v.Value
}

// LooksSecret reports whether there is a sign of a password or a key. It is the part of IsSecret that leaves out the doubtful values,
// for warnings and refusals.
func LooksSecret(name, value string) bool {
	if isSwitch().MatchString(value) {
		return false
	}
	hasSecretOption := slices.ContainsFunc(option().FindAllStringSubmatch(value, -1), func(match []string) bool {
		return HasSecretWord(match[1]) && !describesSecret(match[1])
	})
	byName := HasSecretWord(name) && !(describesSecret(name) && isOrdinary(name, value))
	return byName || hasSecretOption || credential().MatchString(value)
}

// HasSecretWord reports whether a name or a text has one of the words that announce a secret.
func HasSecretWord(text string) bool {
	return secretWord().MatchString(text) || secretWord().MatchString(snakeCase(text))
}

func describesSecret(name string) bool {
	name = strings.ReplaceAll(snakeCase(name), "-", "_") // options are written as --auth-method
	return aboutSecret().MatchString(name) && !secretPlace().MatchString(name)
}

func snakeCase(text string) string { return hump().ReplaceAllString(text, "${1}_$2") }

// isOrdinary reports whether no part of a value looks random. Names of hosts, drivers and the like may also be such words as sqlite3.
func isOrdinary(name, value string) bool {
	const shortestToken = 12
	isSetting := settingName().MatchString(snakeCase(name))
	return !slices.ContainsFunc(word().FindAllString(value, -1), func(w string) bool {
		isWord := ordinaryWord().MatchString(w) && !consonants().MatchString(w)
		return !isWord && !(isSetting && len(w) < shortestToken)
	})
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
