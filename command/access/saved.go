package access

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"

	"golang.org/x/term"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model/acl"
)

var logout = &base.Command{
	Name: "logout", Synopsis: "Forget the saved token",
	Long: "Removes the token of the context that is in use, or else the one that is saved for the address. The token stays valid: " +
		"steppe acl token delete ends it. The command asks first if it may be a management token that never expires, because that may be the only one.",
	Example: "steppe logout",
	New:     newRunner(logOut),
}

func logOut(fs *flag.FlagSet) action {
	yes := fs.Bool("yes", false, "Do not ask.")
	return func(ctx context.Context, o *base.IO, _ []string) error {
		if o.Login() == "" {
			o.Say("No token is saved here.")
		} else if err := forget(ctx, o, *yes); err != nil {
			return err
		}
		if o.CurrentToken() != "" {
			o.Say("Warning: commands still use a token: that of STEPPE_TOKEN or NOMAD_TOKEN, or one that is saved for this address outside of the context.")
		}
		return nil
	}
}

func forget(ctx context.Context, o *base.IO, yes bool) error {
	if !yes {
		if t, err := lookUp(ctx, o, o.Login()); err == nil && isPermanent(t) || err != nil && retry.NotRefused(err) {
			o.Say("This may be the only copy of a management token.")
			if err := o.Confirm(ctx); err != nil {
				return err
			}
		}
	}
	path, err := o.SaveLogin("")
	if err == nil {
		o.Say("Logged out. The token is removed from %s", path)
	}
	return err
}

// lookUp asks the cluster which token has a secret.
func lookUp(ctx context.Context, o *base.IO, secret string) (*acl.Token, error) {
	cfg := o.Client.Config()
	cfg.Token = secret
	c, err := api.New(cfg)
	if err != nil {
		return nil, err
	}
	t, _, err := c.WithRegion("").ACL().Self(ctx, nil)
	if err != nil && cfg.Region != "" { // the token may be local to that region
		t, _, err = c.ACL().Self(ctx, nil)
	}
	return t, err
}

func isPermanent(t *acl.Token) bool {
	return t.AccessorID != "" && t.Type == acl.TokenManagement && t.ExpirationTime == nil
}

// keep saves a token, unless it would overwrite a management token that may be the only one.
func keep(ctx context.Context, o *base.IO, secret string) error {
	if before := o.Login(); before != "" && before != secret {
		if t, err := lookUp(ctx, o, before); err == nil && isPermanent(t) {
			return errors.New("Your saved management token stays, until you run steppe logout or use another context")
		}
	}
	path, err := o.SaveLogin(secret)
	if err != nil {
		return fmt.Errorf("The token is not saved: %w", err)
	}
	o.Say("Logged in. The token is saved in %s", path)
	if api.FromEnv().Token != "" {
		o.Say("Warning: STEPPE_TOKEN or NOMAD_TOKEN is set, and overrides the saved token: unset it")
	}
	return nil
}

// logInWith checks and saves the token that option gives: its secret, @FILE, or - for standard input.
func logInWith(ctx context.Context, o *base.IO, option string, data *base.DataOptions) error {
	secret, err := readSecret(o, option)
	if err != nil {
		return err
	}
	secret = strings.TrimSpace(secret)
	if secret == "" {
		return errors.New("the token is empty: give the Secret ID that steppe acl token create has printed")
	}
	t, err := lookUp(ctx, o, secret)
	if err != nil {
		return &base.Exit{Code: base.ExitError, Text: "The token is not saved: " + base.Clean(err.Error()), Cause: err}
	}
	if t.SecretID != secret {
		return errors.New("the cluster does not know this as a token, so it is not saved; without access control you need none")
	}
	if err := keep(ctx, o, secret); err != nil {
		return err
	}
	t.SecretID = ""
	_, err = o.Data(*data, t)
	return err
}

func readSecret(o *base.IO, option string) (string, error) {
	tty := base.Terminal(o.In)
	if option != "-" || tty == nil {
		return readOption(o, option)
	}
	fmt.Fprint(o.Err, "Token: ")
	typed, err := term.ReadPassword(int(tty.Fd()))
	o.Say("")
	return string(typed), err
}
