package access

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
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
		if len(p.Former) > 0 {
			o.Say("Warning: it is for deleted namespaces, and grants nothing under their names until it is applied again: %s",
				base.Clean(strings.Join(p.Former, ", ")))
		}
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
		before, _, _ := o.Client.ACL().Policies().Get(ctx, p.Name, nil) // a new policy has no holders to warn of
		if _, err := o.Client.ACL().Policies().Put(ctx, &p); err != nil {
			return err
		}
		o.Say("ACL policy %s is applied%s", p.Name, base.Clean(suffix))
		if before != nil && len(before.Former) > 0 {
			warnOfHolders(ctx, o, before)
		}
		return nil
	}
}

// warnOfHolders names the tokens and roles that had a policy while it was for a namespace that is now deleted.
func warnOfHolders(ctx context.Context, o *base.IO, p *acl.Policy) {
	var holders []string
	tokens, _, tokensErr := o.Client.ACL().Tokens().List(ctx, nil)
	for _, t := range tokens {
		if slices.Contains(t.Policies, p.Name) {
			holders = append(holders, fmt.Sprintf("token %s (%s)", t.AccessorID, t.Holder()))
		}
	}
	roles, _, rolesErr := o.Client.ACL().Roles().List(ctx, nil)
	for _, r := range roles {
		if slices.ContainsFunc(r.Policies, func(l *acl.PolicyLink) bool { return l.Name == p.Name }) {
			holders = append(holders, "role "+r.Name)
		}
	}
	if err := errors.Join(tokensErr, rolesErr); err != nil {
		holders = append(holders, "those that could not be listed: "+err.Error())
	}
	if len(holders) > 0 {
		o.Say("Warning: it was for a deleted namespace, and now applies to any new one that is called %s. "+
			"These still have it, and may be the earlier team's: %s",
			base.Clean(strings.Join(p.Former, " or ")), base.Clean(strings.Join(seq.Abridge(holders, 20), ", ")))
	}
}

func roleCommands() []*base.Command {
	return noun[acl.Role]{
		name: acl.Roles, key: "ROLE", sample: "developers", rows: api.ACL.Roles, named: api.ACL.RoleNamed,
		about:   "A role is a set of policies, known by its name or id.",
		columns: []string{"ID", "Name", "Description", "Policies"},
		fields: func(r *acl.Role) []string {
			names := seq.Map(r.Policies, func(p *acl.PolicyLink) string { return p.Name })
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
