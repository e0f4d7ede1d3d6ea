package apps

import (
	"iter"
	"regexp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// Span is the part of a text from the byte Start to before End.
type Span struct{ Start, End int }

// WordBreak joins the words of a command for SecretParts. No argument can have it.
const WordBreak = "\x00"

var (
	// namedValue matches what precedes a value: NAME=, "name":, name: and --name.
	namedValue = lazy.Regexp(`([\w.-]+)(?:["']?[ \t]*=[ \t]*|["']:[ \t]*|:[ \t]+)|\B(--?[\w-]+)[ \t\x00]+`)
	// directive matches the name in the lines of files such as redis.conf.
	directive = lazy.Regexp(`(?im)(?:^|[ \t])(\w*(?:password|passwd|_secret)|requirepass|masterauth|auth_pass|identified by)[ \t]+`)
	value     = lazy.Regexp(`^(?:"([^"\n\x00]*)"|'([^'\n\x00]*)'|([^\s\x00"']+))`)
	wholeWord = lazy.Regexp(`^([^\x00]+)`)
	// isNoSecret matches references, paths, options, and the addresses and schemes in which other patterns look for the secret.
	isNoSecret = lazy.Regexp(`(?i)^[-/=$({\[<]|\$\{|\{\{|^\w+://|^(bearer|basic)(\s|$)`)

	// secretGroups have a secret in their first group.
	secretGroups = []func() *regexp.Regexp{
		lazy.Regexp(`://[^\s\x00:/@]*:([^\s\x00/]+)@`),
		lazy.Regexp(`(?:^|[\s\x00])(?:-u|--user)[ =\x00]["']?[^\s\x00:]+:([^\s\x00"']*[^\s\x00"'\d][^\s\x00"']*)`),
		lazy.Regexp(`(?:mysql|mariadb)[^\n]*?[ \x00]-p["']?([^\s\x00"']+)`),
		lazy.Regexp(`(?:(?:redis|valkey)-cli[^\n]*?[ \x00]-a|sshpass[ \x00]+-p)[ \x00]+["']?([^\s\x00"']+)`),
		lazy.Regexp(`(?i)<[\w.-]*(?:password|secret|token)>([^<\n]+)<`),
		lazy.Regexp(`(?i)(?:password|secret|_key|_salt)['"], *['"]([^'"\n]+)['"]\)`),
		lazy.Regexp(`(?i)[?&](?:sig|[\w-]*signature)=([^\s\x00&"']+)`),
		lazy.Regexp(`\b(?:Bearer|Basic) ([\w.~+/=-]{8,})`),
		lazy.Regexp(`\b(` + KnownKeys + `)`),
		lazy.Regexp(`(?s)(-----BEGIN [A-Z ]*PRIVATE KEY-----.*?-----END [A-Z ]*PRIVATE KEY-----)`),
	}
	// doubtfulGroups have one there unless that is an ordinary word: in a webhook's address, and after mysql's -p in a list of its own.
	doubtfulGroups = []func() *regexp.Regexp{
		lazy.Regexp(`https?://[^\s\x00"']*[/=:]([\w-]{20,})`),
		lazy.Regexp(`(?:^|\x00)-p([^\s\x00:]{6,})(?:$|\x00)`),
	}
)

// SecretParts finds what looks like a password or a key in a text, such as a command or a template. name is that of the text's
// setting, or "". The parts may overlap.
func SecretParts(name, text string) (parts []Span) {
	add := func(offset int, match []int) {
		for i := 2; i < len(match); i += 2 {
			if match[i] >= 0 && mayBeSecret(text[offset+match[i]:offset+match[i+1]]) {
				parts = append(parts, Span{offset + match[i], offset + match[i+1]})
				return
			}
		}
	}
	if len(text) < shortestSecret {
		return nil
	}
	if NamesSecret(name) {
		add(0, wholeWord().FindStringSubmatchIndex(text))
	}
	for _, names := range []*regexp.Regexp{namedValue(), directive()} {
		for start, match := range secretValues(names, text) {
			add(start, match)
		}
	}
	parts = append(parts, randomWords(text)...)
	for _, pattern := range secretGroups {
		for _, m := range pattern().FindAllStringSubmatchIndex(text, -1) {
			add(0, m)
		}
	}
	for _, pattern := range doubtfulGroups {
		for _, m := range pattern().FindAllStringSubmatchIndex(text, -1) {
			if !isOrdinary("", text[m[2]:m[3]]) {
				add(0, m)
			}
		}
	}
	return parts
}

// secretValues yields where the values of secrets begin, with their matches from there on.
func secretValues(names *regexp.Regexp, text string) iter.Seq2[int, []int] {
	const long = 256 // looking for names within longer values too would take quadratic time
	return func(yield func(int, []int) bool) {
		done := 0
		for _, m := range names.FindAllStringIndex(text, -1) {
			before, pattern := text[m[0]:m[1]], value()
			if m[1] < done || !NamesSecret(strings.Trim(before, " \t\n\x00=:\"'")) {
				continue
			}
			if strings.HasSuffix(before, WordBreak) {
				pattern = wholeWord()
			}
			match := pattern.FindStringSubmatchIndex(text[m[1]:])
			if match != nil && match[1] > long {
				done = m[1] + match[1]
			}
			if !yield(m[1], match) {
				return
			}
		}
	}
}

var (
	token = lazy.Regexp(`[a-zA-Z0-9][^\s\x00"'<>(){}\[\],;:=@|\\]{4,}`)
	// isRandom matches a word with a digit after a letter, unless that is a path.
	isRandom = lazy.Regexp(`^[^/]*[a-zA-Z]\d[^/]*$`)
	// hasValueBelow matches a line of YAML whose value is in the next.
	hasValueBelow = lazy.Regexp(`(: *[|>]-?|name: *\S+)\s*$`)
)

// randomWords finds the words that look random on the lines that speak of a secret, in whichever syntax.
func randomWords(text string) (parts []Span) {
	start, isBelow := 0, false
	for line := range strings.Lines(text) {
		speaksOfSecret := secretWord().MatchString(line)
		if speaksOfSecret || isBelow {
			for _, m := range token().FindAllStringIndex(line, -1) {
				word := line[m[0]:m[1]]
				isPathOrField := m[0] > 0 && strings.ContainsRune("/.$", rune(line[m[0]-1]))
				isOption := strings.HasSuffix(line[:m[0]], " -") || strings.HasSuffix(line[:m[0]], "--")
				isSyntax := isPathOrField || isOption || isFunction(word)
				if !isSyntax && isRandom().MatchString(word) && !isOrdinary("", word) {
					parts = append(parts, Span{start + m[0], start + m[1]})
				}
			}
		}
		start, isBelow = start+len(line), speaksOfSecret && hasValueBelow().MatchString(line)
	}
	return parts
}

// isFunction reports whether a word is one of the template language's that have digits.
func isFunction(word string) bool {
	return slices.ContainsFunc([]string{"base64", "b64", "sha1", "sha256", "sha512", "md5", "hmacSHA256", "sprig_"}, func(prefix string) bool {
		return strings.HasPrefix(word, prefix)
	})
}

const shortestSecret = 4

// NamesSecret reports whether a name is that of a secret, and not of something about one.
func NamesSecret(name string) bool {
	return name != "" && HasSecretWord(name) && !describesSecret(name)
}

func mayBeSecret(text string) bool {
	isKey := strings.HasPrefix(text, "-----BEGIN")
	return isKey || len(text) >= shortestSecret && !isSwitch().MatchString(text) && !isNoSecret().MatchString(text)
}
