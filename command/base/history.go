package base

import (
	"cmp"
	"flag"
	"slices"
	"strings"
)

// changingVerbs are the last words of the commands that change the cluster's state.
const changingVerbs = "add adopt apply attach connect create delete deploy deregister detach disable disconnect dispatch drain eligibility enable " +
	"fail force move notify pause promote put register restore resume revert revoke rollback run scale set set-config silence start stop " +
	"unblock undo unset update"

// ownReasons are the options by which some commands also store a reason with what they change.
var ownReasons = []string{"reason", "message"}

// reasonFlag gives -m to the commands that change something, unless they have it. On steppe run it is the memory, as in Docker.
func (c *Command) reasonFlag(fs *flag.FlagSet, o *IO) {
	name := cmp.Or(c.Alias, c.Name)
	if c.Offline || !slices.Contains(strings.Fields(changingVerbs), name[strings.LastIndex(name, " ")+1:]) {
		return
	}
	if name == "node drain" {
		o.reason = fs.Lookup("m")
		return
	}
	for _, own := range ownReasons {
		o.reason = cmp.Or(o.reason, fs.Lookup(own))
	}
	switch {
	case fs.Lookup("m") != nil:
	case o.reason != nil:
		fs.Var(synonym{fs, o.reason.Name}, "m", sameAs+o.reason.Name+".")
	default:
		fs.StringVar(&o.client.Reason, "m", "", "A `text` that gives the reason; steppe timeline shows it.")
	}
}
