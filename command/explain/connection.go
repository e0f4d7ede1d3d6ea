package explain

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
)

const connectionHelp = `

With two arguments, says whether a connection is allowed, and by which rule at each end. ` +
	`For a refusal it prints the allow block that would lift it. FROM and TO are a job, JOB.GROUP or a service, ` +
	`with NAMESPACE/ before it if that is another one, or else the id of an allocation or an IP address. No instance has to run. ` +
	`PORT is TCP unless it ends with /udp, and for a service it may be its virtual port. ` +
	`The exit code is 0 if the connection is allowed for all groups that the names stand for, and otherwise 1.`

func (c *command) connection(ctx context.Context, o *base.IO, from, to string) error {
	e, err := o.Client.Network().Explain(ctx, from, to)
	if err != nil {
		return err
	}
	done, err := o.Data(c.DataOptions, e)
	if !done {
		printConnections(o, e)
	}
	if err == nil && !e.Allowed {
		return &base.Exit{Code: base.ExitError}
	}
	return err
}

func printConnections(o *base.IO, e *policy.Explanation) {
	name := func(v *policy.Verdict) string { return base.Clean(o.Name(v.Namespace, v.Name)) }
	for i, c := range e.Connections {
		if i > 0 {
			o.Print("")
		}
		word := "Refused"
		if c.Allowed() {
			word = "Allowed"
		}
		port := "a dynamic port"
		if c.Port != 0 {
			port = fmt.Sprintf("port %d/%s", c.Port, c.Protocol)
		}
		o.Print("%s: from %s to %s, %s", word, name(&c.From), name(&c.To), port)
		o.Print("  Out of %s: %s", name(&c.From), base.Clean(verdict(&c.From)))
		o.Print("  Into %s: %s", name(&c.To), base.Clean(verdict(&c.To)))
		if c.Link != "" {
			o.Print("\nTo allow it, and to give %s the address: %s", name(&c.From), base.Clean(c.Link))
		}
		printLift(o, name(&c.From), &c.From, policy.Outbound)
		printLift(o, name(&c.To), &c.To, policy.Inbound)
	}
	if len(e.Notes) > 0 {
		o.Print("")
	}
	for _, note := range e.Notes {
		o.Print("* %s", base.Clean(note))
	}
}

func verdict(v *policy.Verdict) string {
	policies := strings.Join(v.Policies, ", ")
	switch {
	case v.Open != "":
		return "open: " + v.Open
	case v.Shut != "":
		return "refused: " + v.Shut
	case v.Allowed:
		return fmt.Sprintf("allowed by policy %s: %s", policies, policy.Text(v.Rule))
	}
	return "refused: no rule matches in " + policies
}

func printLift(o *base.IO, name string, v *policy.Verdict, d policy.Direction) {
	if v.Allowed || v.Rule == nil {
		return
	}
	switch {
	case v.Rule.Job != "" && v.Rule.Namespace == "" && slices.ContainsFunc(v.Policies, isOfNetworks):
		o.Print("\nTo allow it, put both services on one network of the Compose project of %s. "+
			"Another project joins it as an external network, steppe run with -network, and a job file with the meta %s.", name, reach.MetaJoins)
		return
	case len(v.Keep) > 0 && v.Rule.Namespace != "" && d == policy.Inbound:
		o.Print("\nAn administrator can let that namespace reach all others: steppe namespace apply -reaches-all %s", base.Clean(v.Rule.Namespace))
	}
	if len(v.Keep) > 0 {
		o.Print("\nTo allow it, give %s this network_policy block, which replaces the default:", name)
	} else {
		o.Print("\nTo allow it, add this to the network_policy block of %s:", name)
	}
	o.Print("  %s {", d)
	for _, rule := range append(v.Keep, v.Rule) {
		o.Print("    allow {")
		for _, line := range policy.Lines(rule) {
			o.Print("      %s", base.Clean(line))
		}
		o.Print("    }")
	}
	o.Print("  }")
}

func isOfNetworks(name string) bool { return strings.HasPrefix(name, policy.ServicePrefix) }
