package apps

import (
	"regexp"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// Span is the part of a text from the byte Start to before End.
type Span struct{ Start, End int }

// WordBreak joins the words of a command for SecretParts. No argument can have it.
const WordBreak = "\x00"

var (
	// namedValue matches what precedes a value: NAME=, "name":, name: and --name.
	namedValue = lazy.Regexp(`([\w.-]+)(?:["']?[ \t]*=[ \t]*|["']:[ \t]*|:[ \t]+)|(?:^|[\s\x00])(--?[\w-]+)[ \t\x00]+`)
	// directive matches the name in the lines of files such as redis.conf.
	directive = lazy.Regexp(`(?im)(?:^|[ \t])(\w*(?:password|passwd|secret)|requirepass|masterauth|identified by)[ \t]+`)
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
	if namesSecret(name) {
		add(0, wholeWord().FindStringSubmatchIndex(text))
	}
	for _, m := range append(namedValue().FindAllStringSubmatchIndex(text, -1), directive().FindAllStringSubmatchIndex(text, -1)...) {
		before, rest, pattern := text[m[0]:m[1]], text[m[1]:], value()
		if strings.HasSuffix(before, WordBreak) {
			pattern = wholeWord()
		}
		if namesSecret(strings.Trim(before, " \t\n\x00=:\"'")) {
			add(m[1], pattern.FindStringSubmatchIndex(rest))
		}
	}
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

const shortestSecret = 4

func namesSecret(name string) bool {
	return name != "" && HasSecretWord(name) && !describesSecret(name)
}

func mayBeSecret(text string) bool {
	isKey := strings.HasPrefix(text, "-----BEGIN")
	return isKey || len(text) >= shortestSecret && !isSwitch().MatchString(text) && !isNoSecret().MatchString(text)
}
