package command

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/command/base"
)

// make check runs the tests of this file.

func TestConventionOfVerbs(t *testing.T) {
	// There is only one of each of these, so there is nothing to list.
	single := []string{"", "dns", "ingress", "network", "operator brake", "operator clock"}
	// These do something else than to show or to delete: they print a definition or values, or keep data or a record.
	distinct := []string{"job inspect", "namespace inspect", "quota inspect", "operator snapshot inspect", "var get",
		"env unset", "volume deregister", "operator certificate revoke"}
	tree := Tree()
	for _, c := range tree {
		words := strings.Fields(c.Name)
		noun, verb := strings.Join(words[:len(words)-1], " "), words[len(words)-1]
		other := otherVerbs[verb] != "" || slices.Contains([]string{"members", "read", "purge", "revoke", "unset", "deregister", "destroy"}, verb)
		if other && !slices.Contains(distinct, c.Name) {
			t.Errorf("%s: want the verb list, status or delete", c.Name)
		}
		if slices.Contains([]string{"status", "delete", "create"}, verb) && !slices.Contains(single, noun) && lookUp(tree, []string{noun, "list"}) == nil {
			t.Errorf("there is %s, but no %s list", c.Name, noun)
		}
	}
}

func TestConventionOfSpellings(t *testing.T) {
	_, all, _ := invoke("help", "all")
	for other, name := range OtherNames {
		if c := lookUp(Tree(), strings.Fields(other)); c == nil || c.Name != name || strings.Contains(all, "\n  "+other+"  ") {
			t.Errorf("want %s to run %s, and help not to list it", other, name)
		}
	}
	for _, c := range Tree() {
		if strings.Contains(c.Help(), "The same as -") {
			t.Errorf("the help of %s shows two spellings of an option", c.Name)
		}
	}
	for _, line := range []string{
		"job ls -n shop -o json", "job rm -y -d web", "volume inspect data", "var rm a", "var show a", "node describe m1", "ps -aq", "ps --all --format json",
		"run --env A=1 --volume d:/d --memory 1g --publish 80 --user 1 --workdir / nginx", "logs --follow -t web", "exec --interactive --tty web sh",
	} {
		accepted(t, words(line))
	}
}

func TestConventionOfJSON(t *testing.T) {
	// Their output is another program's, a file, or a screen.
	refusing := []string{"agent", "alloc exec", "alloc port-forward", "completion", "job action", "kubeconfig", "node pool init", "quota init", "top", "ui",
		"db dump", "db shell", "var key export", "var lock", "volume export", "volume init"}
	for _, c := range Tree() {
		probe := *c
		probe.Local = ""
		probe.New = func() base.Runner { return silent{c.New()} }
		var out, talk bytes.Buffer
		code := probe.Run(append([]string{"-json"}, slices.Repeat([]string{"x"}, c.MinArgs)...), strings.NewReader(""), &out, &talk)
		if slices.Contains(refusing, cmp.Or(c.Alias, c.Name)) {
			if !strings.Contains(talk.String(), "-json is not supported: ") {
				t.Errorf("%s -json: got %q, want a refusal with a reason", c.Name, &talk)
			}
		} else if code != base.ExitOK || out.Len() > 0 && !json.Valid(out.Bytes()) {
			t.Errorf("%s -json: got exit %d, %q, %q, want JSON", c.Name, code, &out, &talk)
		}
		// Only the generic outcome can print here, and it would wrap a table in JSON.
		if (strings.HasSuffix(c.Name, " list") || strings.HasSuffix(c.Name, " status")) && out.Len() > 0 {
			t.Errorf("%s must print its own data for -json: use base.DataOptions", c.Name)
		}
	}
}

func TestConventionOfSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"rm web": "job delete", "restart web": "job restart", "var set a": "var put", "revert": "job revert", "job rollback web": "job revert",
		"secret create a": "env", "get nodes": "node list", "delete volume a": "volume delete", "alloc rm a": "alloc stop", "scale": "job scale",
		"backup release": "backup resume", "operator snapshot release": "operator snapshot resume",
		"join-token revoke a": "join-token delete", "node purge a": "node delete",
	} {
		if _, _, talk := invoke(words(line)...); !strings.Contains(talk, "(did you mean steppe "+want+"?)") {
			t.Errorf("%s: got %q, want the suggestion %s", line, talk, want)
		}
	}
	if _, _, talk := invoke("backup", "rm"); strings.Contains(talk, "did you mean") {
		t.Errorf("backup rm: got %q, want no suggestion", talk)
	}
	seen := map[string]bool{}
	for group := range meanings {
		for _, word := range strings.Fields(group) {
			if seen[word] {
				t.Errorf("%s has two meanings", word)
			}
			seen[word] = true
		}
	}
}

// probed runs a command line up to where its work would begin, and returns what it said and the values of some options.
func probed(line string, options ...string) (talk string, values []string) {
	c, rest := find(Tree(), words(line))
	probe, runner := *c, &keepsFlags{silent: silent{c.New()}}
	probe.New = func() base.Runner { return runner }
	var out, errOut bytes.Buffer
	probe.Run(rest, strings.NewReader(""), &out, &errOut)
	for _, name := range options {
		values = append(values, runner.flags.Lookup(name).Value.String())
	}
	return errOut.String(), values
}

type keepsFlags struct {
	silent
	flags *flag.FlagSet
}

func (k *keepsFlags) Flags(fs *flag.FlagSet) {
	k.flags = fs
	k.silent.Flags(fs)
}

func TestOldAndClearerNamesOfOptions(t *testing.T) {
	for _, c := range []struct{ line, option, value, warning string }{
		{"deploy -build-memory 2g", "build-memory", "2g", ""},
		{"deploy -memory 2g", "build-memory", "", "No such option: -memory (did you mean -build-memory?)"},
		{"build -memory 2g", "memory", "2g", ""},
		{"deploy -no-auto-rollback", "no-auto-rollback", "true", ""},
		{"deploy -no-watch", "no-auto-rollback", "false", "No such option: -no-watch"},
		{"deploy -m hotfix", "reason", "hotfix", ""},
		{"deploy -m 512m", "reason", "512m", "sets no memory"},
		{"run -m 512m -reason 1g nginx", "m", "512m", ""},
		{"run -memory 512m nginx", "m", "512m", ""},
		{"job stop -m repairs web", "reason", "repairs", ""},
		{"node drain -reason repairs m1", "m", "repairs", ""},
	} {
		talk, values := probed(c.line, c.option)
		if values[0] != c.value || !strings.Contains(talk, c.warning) || c.warning == "" && talk != "" {
			t.Errorf("%s: -%s is %q, and it said %q", c.line, c.option, values[0], talk)
		}
	}
}
