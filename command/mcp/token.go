package mcp

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

var token = &base.Command{
	Name: "mcp token", Synopsis: "Make a token with the role agent, for steppe mcp", Args: "[NAME]", MaxArgs: 1,
	Long: "Prints the token's secret. The role deploys apps, changes their settings, forks them, and reads their status and logs, in one " +
		"namespace or with -namespace '*' in all. It reads no secret, and the servers refuse it whatever cannot be undone. " +
		"The timeline shows NAME as the author of its changes. Needs a management token.",
	Example: "steppe mcp token\nsteppe mcp token -namespace staging -ttl 8h reviewer",
	New:     func() base.Runner { return &issuing{} },
}

type issuing struct{ ttl time.Duration }

func (c *issuing) Flags(fs *flag.FlagSet) {
	fs.DurationVar(&c.ttl, "ttl", 30*24*time.Hour, "How long the token is valid, as a `duration`. 0 is for ever.")
}

func (c *issuing) Run(ctx context.Context, o *base.IO, args []string) error {
	namespace := cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace)
	if namespace != model.AllNamespaces {
		if _, _, err := o.Client.Namespaces().Get(ctx, namespace, nil); err != nil {
			return err
		}
	}
	policy, err := agentPolicy(ctx, o.Client.ACL().Policies(), namespace)
	if err != nil {
		return err
	}
	want := &acl.Token{Name: append(args, acl.AgentRole)[0], Type: acl.TokenClient, Policies: []string{policy}, ExpirationTTL: acl.Duration(c.ttl)}
	made, err := o.Client.ACL().Tokens().Put(ctx, want)
	if err != nil {
		return err
	}
	o.Say("The token has the policy %s. To revoke it: steppe acl token delete %s", policy, made.AccessorID)
	o.Print("%s", made.SecretID)
	return nil
}

// agentPolicy returns the name of the role's policy, which it makes if need be. The console gives it the same name. A policy that
// somebody has edited, or that an earlier namespace of this name has left, is neither used nor changed.
func agentPolicy(ctx context.Context, policies api.ACLRows[acl.Policy], namespace string) (string, error) {
	usual := "team-" + acl.AgentRole
	if namespace != model.AllNamespaces {
		usual += "-" + namespace
	}
	want := &acl.Policy{Name: usual, Description: "For coding agents: may do only what can be undone.", Rules: acl.AgentPolicy(namespace)}
	for n := 2; ; n++ {
		stored, _, err := policies.Get(ctx, want.Name, nil)
		if model.CodeOf(err) == model.CodeNotFound {
			_, err = policies.Put(ctx, want)
			return want.Name, err
		}
		if err != nil || stored.Rules == want.Rules && len(stored.Former) == 0 {
			return want.Name, err
		}
		want.Name = fmt.Sprintf("%s-%d", usual, n)
	}
}
