package base

import (
	"cmp"
	"flag"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// foreign is a set of options that people know from Nomad, Docker or other commands, and that Steppe does not implement.
type foreign struct {
	options  string // separated by blanks; one that takes a value ends with "="
	commands string // separated by commas
	verdict  verdict
	reason   string
}

type verdict string

const (
	idle    verdict = "has nothing to do" // the command already behaves as the option asks
	warned  verdict = "has no effect"
	refused verdict = "is not supported"
)

var foreigners = []foreign{
	{"yes", "fork delete,preview delete", idle, "no question is asked"},
	{"detach", "job promote,job fail,job resume,deployment promote,deployment fail,deployment resume,deployment unblock", idle,
		"the command returns at once, and deployment status -monitor follows"},
	{"authenticate", "ui", idle, "the console always opens logged in"},
	{"wait=", "deployment status", idle, "-monitor shows each change when it happens"},
	{"wait", "job dispatch", idle, "the command follows the job to its end unless -detach is given"},
	{"policy-override", "job run,run,job plan,plan,job scale,volume create,volume register", idle, "there are no Sentinel policies"},
	{"json", "namespace inspect,quota inspect,event stream,operator api", idle, "the output is JSON"},
	{"verbose", "alloc fs,volume create,volume register", idle, "nothing is left out"},
	{"address= region= namespace= token= ca-cert= ca-path= client-cert= client-key= tls-server-name= tls-skip-verify", "job validate", idle,
		"the file is checked without an agent"},
	{"ui",
		"job run,run,job status,job dispatch,alloc status,node status,deployment status,eval status,eval list,server list,status,var get,var list,var put",
		warned,
		"steppe ui opens the web console"},
	{"consul-token= consul-namespace= vault-token= vault-namespace=", "job run,run,job plan,plan,job validate,job revert", warned,
		"Steppe talks to neither Consul nor Vault"},
	{"log-include-location", "monitor", warned, "the log has no source locations"},
	{"hcl1", "job run,run,job plan,plan,job validate", refused, "job files are read as HCL2; try without it"},
	{"connect", "job init,init", refused, "there is no service mesh"},
	{"template= list-templates", "job init,init", refused, "use var list nomad/job-templates, and var get -item template"},
	{"json", "node pool init,quota init", refused, "the example is HCL, which apply reads as well"},
	{"json", "volume init", refused, "the example is HCL, which volume create reads as well"},
	{"json", "alloc exec,db shell,job action,var lock", refused, "the output is that of the program that it runs"},
	{"json", "top,ui,alloc port-forward", refused, "the command is interactive; ps, status and stats have -json"},
	{"json", "completion,db dump,kubeconfig,volume export,var key export", refused, "the command writes a file that has a format of its own"},
	{"json", "agent", refused, "for a log in JSON, give -log-json"},
	{"i t it ti dit itd interactive tty", "run", refused,
		"a job has no terminal. Start it with steppe run -name NAME IMAGE sleep infinity, and open a shell with steppe exec NAME sh"},
	{"restart=", "run", refused, "a container is always restarted, unless you give -once. Leave the option out"},
	{"mount=", "run", refused, "write -v NAME:/path"},
	{"node-id= server-id=", "monitor", refused, "an agent shows its own log only; name the other agent with -address"},
	{"dryrun", "operator api", refused, "no curl command is written; leave it out to send the request"},
	{"redact", "operator snapshot save", refused, "a snapshot always has the signing keys; keep the file secret"},
	{"node-limit-for-feasibility-checks=", "operator scheduler set-config", warned, "the scheduler rates every node"},
}

// foreigners returns the options of other tools, such as Nomad or Docker, that this command recognizes but does not implement.
func (c *Command) foreigners() []foreign {
	return slices.DeleteFunc(slices.Clone(foreigners), func(f foreign) bool {
		return !slices.Contains(strings.Split(f.commands, ","), cmp.Or(c.Alias, c.Name))
	})
}

// foreignFlags registers the options of other tools that Steppe recognizes but does not implement. Call the returned function
// after parsing, to warn about or reject those that were used.
func (c *Command) foreignFlags(fs *flag.FlagSet) func(*IO) error {
	byName := map[string]foreign{}
	for _, f := range c.foreigners() {
		for _, option := range strings.Fields(f.options) {
			name, value := strings.CutSuffix(option, "=")
			switch {
			case fs.Lookup(name) != nil:
				continue
			case value:
				fs.String(name, "", "")
			default:
				fs.Bool(name, false, "")
			}
			byName[name] = f
		}
	}
	return func(o *IO) (err error) {
		fs.Visit(func(given *flag.Flag) {
			switch f := byName[given.Name]; {
			case given.Value.String() == given.DefValue:
			case f.verdict == warned:
				o.Say("%s -%s %s: %s", o.Paint(Yellow, "Warning:"), given.Name, f.verdict, f.reason)
			case f.verdict == refused:
				err = model.Errorf(model.CodeInvalid, "-%s %s: %s", given.Name, f.verdict, f.reason)
			}
		})
		return err
	}
}

// foreignHelp lists the options of other tools that a command accepts but does not implement, or returns "" if there are none.
func (c *Command) foreignHelp() string {
	var parts []string
	for _, f := range c.foreigners() {
		if f.verdict != refused {
			parts = append(parts, "-"+strings.NewReplacer("=", "", " ", ", -").Replace(f.options)+" ("+f.reason+")")
		}
	}
	if parts == nil {
		return ""
	}
	return "Accepted for existing scripts, without effect: " + strings.Join(parts, "; ") + "."
}
