package command

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// completion is "completion".
var completion = &base.Command{
	Name: "completion", Synopsis: "Print a script that completes commands, options and names in a shell", Args: "bash|zsh|fish", MinArgs: 1, MaxArgs: 1,
	Offline: true,
	Long: "Source the script, or add it to your shell's start-up file. It asks the cluster for the names of jobs, nodes and the like. " +
		"Where nothing fits, it completes file names.",
	Example: "source <(steppe completion bash)\nsource <(steppe completion zsh)\nsteppe completion fish | source",
	New:     func() base.Runner { return &completionCmd{} },
}

type completionCmd struct{}

func (*completionCmd) Flags(*flag.FlagSet) {}

func (*completionCmd) Run(_ context.Context, o *base.IO, args []string) error {
	next := following(slices.DeleteFunc(Tree(), func(c *base.Command) bool { return c == completion }))
	next[""] = append(next[""], "completion", "help")
	next["completion"] = []string{"bash", "fish", "zsh"}
	switch args[0] {
	case "bash":
		fmt.Fprint(o.Out, bashScript(next))
	case "zsh":
		fmt.Fprint(o.Out, "(( $+functions[compdef] )) || { autoload -U compinit && compinit; }\nautoload -U +X bashcompinit && bashcompinit\n"+bashScript(next))
	case "fish":
		fmt.Fprint(o.Out, fishScript(next))
	default:
		return model.Errorf(model.CodeInvalid, "no completion for %q: bash, zsh or fish", args[0])
	}
	return nil
}

// following maps each command prefix to its completions: subcommands first, then options.
func following(tree []*base.Command) map[string][]string {
	next := map[string][]string{}
	for _, c := range tree {
		words := strings.Fields(c.Name)
		for i, w := range words {
			before := strings.Join(words[:i], " ")
			if !slices.Contains(next[before], w) {
				next[before] = append(next[before], w)
			}
		}
		next[c.Name] = append(next[c.Name], c.FlagNames()...)
	}
	for other, name := range OtherNames {
		next[other] = next[name]
	}
	return next
}

// bashScript generates a completion script that matches the longest known prefix of the line, ignoring options and
// arguments in between.
func bashScript(next map[string][]string) string {
	var b strings.Builder
	b.WriteString(`# Completion of steppe's commands and options.
_steppe_words() {
  case "$1" in
`)
	for _, k := range seq.SortedKeys(next) {
		fmt.Fprintf(&b, "    '%s') printf '%%s' '%s' ;;\n", k, strings.Join(next[k], " "))
	}
	b.WriteString(`    *) return 1 ;;
  esac
}
_steppe() {
  local cur="${COMP_WORDS[COMP_CWORD]}" line="" words="" i
  for ((i = 1; i < COMP_CWORD; i++)); do line="${line:+$line }${COMP_WORDS[i]}"; done
  COMPREPLY=($(printf '%s' "${COMP_LINE:0:$COMP_POINT}" | "${COMP_WORDS[0]}" __complete 2>/dev/null))
  [ ${#COMPREPLY[@]} -eq 0 ] || return 0
  until words="$(_steppe_words "$line")"; do
    case "$line" in
      *" "*) line="${line% *}" ;;
      *) return 0 ;;
    esac
  done
  COMPREPLY=($(compgen -W "$words" -- "$cur"))
}
complete -o default -F _steppe steppe
`)
	return b.String()
}

func fishScript(next map[string][]string) string {
	var b strings.Builder
	b.WriteString(`# Completion of steppe's commands and options.
function __steppe_after
  set -l words (commandline -opc)
  set -l line (string join ' ' -- $words[2..-1])
  set line (string replace -r ' -.*' '' -- "$line")
  test "$line" = "$argv[1]"
end
function __steppe_has_names
  set -g __steppe_names (commandline -cp | steppe __complete 2>/dev/null)
  set -q __steppe_names[1]
end
complete -c steppe -f -n __steppe_has_names -a '$__steppe_names'
`)
	for _, k := range seq.SortedKeys(next) {
		fmt.Fprintf(&b, "complete -c steppe -n \"__steppe_after '%s'\" -a '%s'\n", k, strings.Join(next[k], " "))
	}
	return b.String()
}

// completeNames prints the names that complete a command line. The completion scripts pass the line on standard input rather
// than as arguments, because it may contain a token.
func completeNames(tree []*base.Command, in io.Reader, out io.Writer) {
	text, _ := io.ReadAll(in)
	line := strings.NewReplacer(`"`, "", "'", "", "\\\n", "", "\n", "").Replace(string(text))
	end := strings.LastIndex(line, " ") + 1
	words, prefix := strings.Fields(line[:end]), line[end:]
	if len(words) < 2 || strings.HasPrefix(prefix, "-") {
		return
	}
	if c, args := find(tree, words[1:]); c != nil {
		for _, name := range c.Complete(args, prefix) {
			fmt.Fprintln(out, name)
		}
	}
}
