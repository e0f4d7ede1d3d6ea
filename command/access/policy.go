package access

import (
	"cmp"
	"context"
	"flag"
	"strings"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

var policies = noun[acl.Policy]{
	name: acl.Policies, key: "NAME", sample: "reader", rows: api.ACL.Policies,
	about:   "A policy is a named set of rules.",
	columns: []string{"Name", "Description", "Tasks"},
	fields: func(p *acl.Policy) []string {
		return []string{"Name", p.Name, "Description", base.Dash(p.Description), "Tasks", tasksOf(p.JobACL)}
	},
	more: func(o *base.IO, p *acl.Policy) error {
		o.Title("Rules")
		for line := range strings.Lines(p.Rules) {
			o.Print("%s", base.Clean(strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "  ")))
		}
		return nil
	},
}

func tasksOf(w *acl.Workload) string {
	if w == nil {
		return "-"
	}
	return strings.Join([]string{w.Namespace, cmp.Or(w.JobID, "*"), cmp.Or(w.Group, "*"), cmp.Or(w.Task, "*")}, "/")
}

func policyCommands() []*base.Command {
	apply := policies.command("apply", "NAME FILE", "Create or replace an ACL policy", "reader reader.hcl", applyPolicy)
	apply.Long = "FILE has the rules in HCL or JSON; - is standard input. With -job, the policy is attached to that job's tasks, through their identity. " +
		"With only -namespace, it is attached to all tasks in that namespace."
	return append(policies.common(), apply, policies.command("self", "", "List the policies of your token", "", policies.list(api.ACL.OwnPolicies)))
}

func applyPolicy(fs *flag.FlagSet) action {
	var p acl.Policy
	var w acl.Workload
	fs.StringVar(&p.Description, "description", "", "A descriptive `text`.")
	fs.StringVar(&w.JobID, "job", "", "Give the policy to the tasks of this `job`.")
	fs.StringVar(&w.Group, "group", "", "With -job: only to this `group`.")
	fs.StringVar(&w.Task, "task", "", "With -group: only to this `task`.")
	return func(ctx context.Context, o *base.IO, args []string) (err error) {
		if p.Rules, err = readText(o, args[1]); err != nil {
			return err
		}
		if _, err := config.ParsePolicy(args[1], []byte(p.Rules)); err != nil { // parse locally, so that errors can name the file
			return err
		}
		suffix := ""
		// Attach the policy to tasks only if options ask for it, not for a namespace from the environment.
		if w != (acl.Workload{}) || base.Given(fs, "namespace") {
			w.Namespace = cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace)
			p.JobACL, suffix = &w, ", and given to the tasks "+tasksOf(&w)
		}
		p.Name = args[0]
		if _, err := o.Client.ACL().Policies().Put(ctx, &p); err != nil {
			return err
		}
		o.Say("ACL policy %s is applied%s", p.Name, base.Clean(suffix))
		return nil
	}
}

func roleCommands() []*base.Command {
	return noun[acl.Role]{
		name: acl.Roles, key: "ROLE", sample: "developers", rows: api.ACL.Roles, named: api.ACL.RoleNamed,
		about:   "A role is a set of policies, known by its name or id.",
		columns: []string{"ID", "Name", "Description", "Policies"},
		fields: func(r *acl.Role) []string {
			var names []string
			for _, p := range r.Policies {
				names = append(names, p.Name)
			}
			return []string{"ID", r.ID, "Name", r.Name, "Description", base.Dash(r.Description), "Policies", strings.Join(names, ",")}
		},
		blank: func(r *acl.Role) acl.Role { return acl.Role{ID: r.ID, Name: r.Name} },
		options: func(e *editor[acl.Role]) {
			e.text("name", "The role's `name`.", func(r *acl.Role) *string { return &r.Name })
			e.text("description", "A descriptive `text`.", func(r *acl.Role) *string { return &r.Description })
			names := e.many("policy", "Add the policy of this `name`.")
			e.on("policy", func(r *acl.Role) {
				for _, name := range *names {
					r.Policies = append(r.Policies, &acl.PolicyLink{Name: name})
				}
			})
		},
	}.editable("-name developers -policy deployer", "-policy reader")
}
