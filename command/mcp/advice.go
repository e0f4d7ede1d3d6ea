package mcp

import (
	"regexp"

	"github.com/steppe-project/steppe/internal/lazy"
)

// These are parts of the commands that answers advise. The end keeps a command with further arguments from matching.
const (
	inNamespace = `(?: -namespace (?P<namespace>[\w-]+))?`
	subject     = ` (?P<name>\w(?:[\w./:-]*\w)?)`
	adviceEnd   = `(?m)(?P<end>$|[;,)]|\.(?: |$))`
)

// advice has the commonest commands and options that answers name, and what an agent has in their place.
var advice = []struct {
	command func() *regexp.Regexp
	tool    string
}{
	{lazy.Regexp(` To wait for that, add -wait-watch\.`), ""},
	{lazy.Regexp(`Other commands reach it with -namespace `), "Other tools reach it with namespace="},
	{lazy.Regexp(`To give it production's: -with-secret NAME, or -with-secrets\.`), "Only a person can give it production's."},
	{lazy.Regexp(`(?m)\n+To look closer at .*:(\n  steppe .*)+`), ""},
	{lazy.Regexp(`steppe deploy` + adviceEnd), "the tool deploy"},
	{lazy.Regexp(`steppe (?:app list|ps)` + inNamespace + adviceEnd), "the tool status"},
	{lazy.Regexp(`steppe ps lists`), "the tool status lists"},
	{lazy.Regexp(`steppe (?:app status|releases)` + inNamespace + subject + adviceEnd), "the tool status app=$name"},
	{lazy.Regexp(`steppe env list` + inNamespace + subject + adviceEnd), "the tool settings app=$name"},
	{lazy.Regexp(`steppe (?:alloc status|explain)` + inNamespace + subject + adviceEnd), "the tool explain target=$name"},
	{lazy.Regexp(`steppe (?P<tool>logs|timeline|rollback)` + inNamespace + subject + adviceEnd), "the tool $tool app=$name"},
	{lazy.Regexp(`steppe build logs` + inNamespace + subject + adviceEnd), "the tool logs build=true app=$name"},
	{lazy.Regexp(`steppe fork list` + inNamespace + subject + adviceEnd), "the tool fork action=list app=$name"},
	{lazy.Regexp(`steppe fork delete` + inNamespace + subject + ` (?P<fork>\w[\w-]*)` + adviceEnd), "the tool fork action=delete app=$name name=$fork"},
}

// adviseTools rewrites an answer's advice for an agent. The commands that stay are for its user, as the server's instructions say.
func adviseTools(text string) string {
	for _, a := range advice {
		command := a.command()
		text = command.ReplaceAllStringFunc(text, func(found string) string {
			if command.ReplaceAllString(found, "$namespace") != "" {
				return command.ReplaceAllString(found, a.tool+" namespace=$namespace$end")
			}
			return command.ReplaceAllString(found, a.tool+"$end")
		})
	}
	return text
}
