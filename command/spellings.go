package command

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
)

// OtherNames maps hidden aliases, which work but do not appear in help, to their commands.
var OtherNames = map[string]string{
	"acl auth-method info":           "acl auth-method status",
	"acl binding-rule info":          "acl binding-rule status",
	"acl policy info":                "acl policy status",
	"acl role info":                  "acl role status",
	"acl token info":                 "acl token status",
	"env delete":                     "env unset",
	"image remove":                   "image delete",
	"images":                         "image list",
	"job tag list":                   "job history",
	"job tag unset":                  "job tag delete",
	"node meta read":                 "node meta list",
	"node pool info":                 "node pool status",
	"operator gossip keyring remove": "operator gossip keyring delete",
	"operator raft delete":           "operator raft remove-peer",
	"operator raft list":             "operator raft list-peers",
	"scaling policy info":            "scaling policy status",
	"server members":                 "server list",
	"service info":                   "service status",
	"var purge":                      "var delete",
	"var status":                     "var get",
}

// otherVerbs are aliases of subcommands. Each works under every command that has the subcommand which it stands for.
var otherVerbs = map[string]string{
	"ls":   "list",
	"show": "status", "info": "status", "get": "status", "describe": "status", "inspect": "status",
	"rm": "delete", "remove": "delete",
}

// lookUp returns the command that these words spell, or nil.
func lookUp(tree []*base.Command, words []string) *base.Command {
	names := []string{strings.Join(words, " ")}
	if last := len(words) - 1; last > 0 && otherVerbs[words[last]] != "" {
		names = append(names, strings.Join(words[:last], " ")+" "+otherVerbs[words[last]])
	}
	for _, name := range names {
		name = cmp.Or(OtherNames[name], name)
		if i := slices.IndexFunc(tree, func(c *base.Command) bool { return c.Name == name }); i >= 0 {
			return tree[i]
		}
	}
	return nil
}

// meanings maps command words of other tools to their equivalents in Steppe. The first equivalent that exists is suggested: as
// a subcommand if the word followed a noun such as "job", and otherwise as a top-level command.
var meanings = map[string][]string{
	"rm delete del remove destroy purge":     {"delete", "job delete", "logout", "stop", "force-leave"},
	"ls list get jobs apps":                  {"list", "job list", "status"},
	"show info inspect describe read status": {"status", "list", "get-config"},
	"set edit update":                        {"put", "set", "update", "apply", "set-config", "run"},
	"add create new":                         {"create", "add", "put", "apply", "run", "login", "set"},
	"unset":                                  {"delete", "env unset"},
	"revoke":                                 {"delete"},
	"release":                                {"resume", "releases"},
	"restart":                                {"job restart"},
	"rollback revert":                        {"revert", "job revert"},
	"kill down":                              {"stop"},
	"up compose stack":                       {"apply", "run"},
	"secret secrets":                         {"env"},
	"configmap":                              {"var"},
	"database databases postgres psql":       {"db"},
	"pod pods container containers":          {"ps"},
	"shell sh ssh attach":                    {"exec"},
	"rmi":                                    {"image delete"},
	"push":                                   {"image load"},
	"cp":                                     {"alloc fs"},
	"rollout":                                {"deployment"},
	"releases history":                       {"history", "job history"},
	"cordon uncordon":                        {"eligibility", "node eligibility"},
	"domains":                                {"domain"},
	"config use-context switch":              {"use", "context"},
	"auth":                                   {"login"},
	"whoami":                                 {"acl token self"},
	"ns":                                     {"namespace"},
	"svc":                                    {"service"},
}

// byMeaning returns Steppe's equivalent of another tool's command word that was typed after noun, which may be "". For such a
// known word, suggesting a command that is merely spelled alike would mislead.
func byMeaning(noun, word string, names []string) (name string, known bool) {
	for words, candidates := range meanings {
		if !slices.Contains(strings.Fields(words), word) {
			continue
		}
		for _, candidate := range candidates {
			if name := strings.TrimSpace(noun + " " + candidate); slices.Contains(names, name) {
				return name, true
			}
		}
		return "", true
	}
	return "", false
}

// suggest returns the command that was probably meant by the words that follow noun, which may be "".
func suggest(noun string, words, names []string) string {
	if len(words) == 0 {
		return ""
	}
	if noun == "" && len(words) > 1 { // the verb comes first, as in "get nodes"
		for _, other := range []string{words[1], strings.TrimSuffix(words[1], "s")} {
			if name, _ := byMeaning(other, words[0], names); name != "" {
				return name
			}
		}
	}
	if name, known := byMeaning(noun, words[0], names); known {
		return name
	}
	typed := strings.TrimSpace(noun + " " + words[0])
	endings := slices.Compact(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.HasSuffix(name, " "+typed) }))
	if len(endings) == 1 { // for example, suggest "node drain" for "drain"
		return endings[0]
	}
	return base.Closest(typed, names)
}
