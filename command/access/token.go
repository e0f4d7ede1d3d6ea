package access

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const sampleID = "5b7fd453-d3f7-4814-81dc-fcfe6daedea5"

var tokens = noun[acl.Token]{
	name: acl.Tokens, key: "ACCESSOR", sample: sampleID, rows: api.ACL.Tokens, options: tokenOptions, remove: api.ACL.DeleteToken,
	about:   "A token is a secret that grants the rights of its policies and roles. Commands refer to a token by its accessor id, which is not secret.",
	columns: []string{"Name", "Type", "Accessor ID", "Policies", "Roles", "Expiry Time"},
	fields: func(t *acl.Token) []string {
		roles := seq.Map(t.Roles, func(r *acl.RoleLink) string { return r.Name })
		expiry := "never"
		if t.ExpirationTime != nil {
			expiry = base.Time(*t.ExpirationTime)
			if t.ExpirationTime.Before(time.Now()) {
				expiry += " (expired)"
			}
		}
		return []string{
			"Accessor ID", base.Dash(t.AccessorID), "Secret ID", base.Dash(t.SecretID), "Name", base.Dash(t.Holder()), "Type", t.Type,
			"Global", strconv.FormatBool(t.Global), "Create Time", base.Time(t.CreateTime), "Expiry Time", expiry,
			"Policies", base.Dash(strings.Join(t.Policies, ",")), "Roles", base.Dash(strings.Join(roles, ",")),
		}
	},
}

func tokenCommands() []*base.Command {
	return append(tokens.editable("-name ci -policy deployer -ttl 8h", "-policy reader"),
		tokens.command("self", "", "Show your token", "", ownToken),
		&base.Command{
			Name: "acl bootstrap", Synopsis: "Make the first management token", Args: "[FILE]", MaxArgs: 1,
			Long:    "This works only once. To choose the token's secret yourself, give a FILE that contains a UUID, or - for standard input.",
			Example: "steppe acl bootstrap", New: newRunner(bootstrap),
		})
}

func tokenOptions(e *editor[acl.Token]) {
	e.text("name", "A descriptive `name`.", func(t *acl.Token) *string { return &t.Name })
	e.text("type", "The `type`: client (the default for new tokens) or management.", func(t *acl.Token) *string { return &t.Type })
	e.on("type", func(t *acl.Token) {
		if t.Type == acl.TokenManagement {
			t.Policies, t.Roles = nil, nil
		}
	})
	names := e.many("policy", "The token's policies, by `name`.")
	e.on("policy", func(t *acl.Token) { t.Policies = *names })
	roleIDs, roleNames := e.many("role-id", "The token's roles, by `id`."), e.many("role-name", "The token's roles, by `name`.")
	if e.create {
		global := e.fs.Bool("global", false, "The token also works in the regions that follow this one; see steppe region follow.")
		ttl := e.fs.Duration("ttl", 0, "The token expires after this `duration`. Default: never.")
		e.on("global", func(t *acl.Token) { t.Global = *global })
		e.on("ttl", func(t *acl.Token) { t.ExpirationTTL = acl.Duration(*ttl) })
	}
	e.then(func(ctx context.Context, o *base.IO, t *acl.Token) error {
		t.Type = cmp.Or(t.Type, acl.TokenClient)
		if len(*roleIDs)+len(*roleNames) > 0 {
			t.Roles = nil
		}
		for _, id := range *roleIDs {
			t.Roles = append(t.Roles, &acl.RoleLink{ID: id})
		}
		for _, name := range *roleNames {
			t.Roles = append(t.Roles, &acl.RoleLink{Name: name})
		}
		for _, name := range *names {
			if _, err := policies.get(ctx, o, name); model.CodeOf(err) == model.CodeNotFound {
				return model.Errorf(model.CodeNotFound, "policy %q does not exist: see steppe acl policy list, or apply it first", name)
			}
		}
		return nil
	})
}

func ownToken(fs *flag.FlagSet) action {
	data := dataFlags(fs)
	return func(ctx context.Context, o *base.IO, _ []string) error {
		t, _, err := o.Client.ACL().Self(ctx, nil)
		switch {
		case model.CodeOf(err) == model.CodeNotFound:
			return model.Errorf(model.CodeNotFound, "this is the identity of a task, not an ACL token: see steppe acl policy self")
		case err != nil:
			return err
		case t.AccessorID == "":
			return errors.New(acl.Disabled)
		case t.AccessorID == acl.Anonymous:
			return errors.New("you have no token: run steppe login, or set STEPPE_TOKEN")
		}
		return tokens.show(o, data, t)
	}
}

func bootstrap(fs *flag.FlagSet) action {
	data, enable := dataFlags(fs), fs.Bool("enable", false, "Also turn access control on, for good.")
	return func(ctx context.Context, o *base.IO, args []string) (err error) {
		var secret string
		if len(args) == 1 {
			if uuid.Validate(args[0]) == nil {
				return errors.New("give the secret in a file, or with - on standard input: other users can read arguments")
			}
			if secret, err = readText(o, args[0]); err != nil {
				return err
			}
			if secret = strings.TrimSpace(secret); uuid.Validate(secret) != nil {
				return fmt.Errorf("%s must hold a UUID and nothing else; uuidgen makes one", args[0])
			}
		}
		t, err := o.Client.ACL().Bootstrap(ctx, secret, *enable)
		if errtext.ResetIndex.In(err) {
			return fmt.Errorf(
				"%w; if all management tokens are lost, write that index to DATA_DIR/server/acl-bootstrap-reset on the leader and bootstrap again", err)
		} else if err != nil {
			return err
		}
		if err := tokens.show(o, data, t); err != nil { // if the template fails, print the token plainly so that it is not lost
			return errors.Join(err, tokens.show(o, new(base.DataOptions), t))
		}
		return nil
	}
}
