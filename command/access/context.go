package access

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/internal/seq"
)

func contextCommands() []*base.Command {
	list := []*base.Command{
		{Name: "context create", Synopsis: "Give a cluster's address a name", Args: "NAME", MinArgs: 1, MaxArgs: 1, New: newRunner(editContext(true)),
			Example: "steppe context create prod -address https://prod.example.com:4646 -ca-cert ca.pem\nsteppe context create prod -ssh ann@a,ann@b"},
		{Name: "context set", Synopsis: "Change a context", Args: "NAME", MinArgs: 1, MaxArgs: 1, New: newRunner(editContext(false)),
			Example: "steppe context set prod -namespace shop"},
		{Name: "context use", Synopsis: "Choose the context of later commands", Args: "NAME", MinArgs: 1, MaxArgs: 1, New: base.Plain(useContext),
			Example: "steppe context use prod\nsteppe context use default"},
		{Name: "context list", Synopsis: "List the contexts", New: base.WithData(listContexts), Example: "steppe context list"},
		{Name: "context status", Synopsis: "Show a context, or the one in use", Args: "[NAME]", MaxArgs: 1, New: base.WithData(showContext),
			Example: "steppe context status"},
		{Name: "context delete", Synopsis: "Forget a context and its token", Args: "NAME", MinArgs: 1, MaxArgs: 1, New: base.Plain(deleteContext),
			Example: "steppe context delete prod"},
	}
	for _, c := range list {
		c.Offline = true
		c.Long = "A context is the address of a cluster, with a namespace, certificates, and the token from steppe login. " +
			"Options and the environment override it. The name default stands for no context."
	}
	return list
}

var errDefaultContext = errors.New("default stands for no context, and cannot be changed: choose another name")

func editContext(create bool) func(*flag.FlagSet) action {
	return func(fs *flag.FlagSet) action {
		e := &editor[base.Context]{fs: fs}
		e.text("address", "The `url` of an agent. Changing it removes the context's token.", func(c *base.Context) *string { return &c.Address })
		e.text("namespace", "The `name` of the namespace.", func(c *base.Context) *string { return &c.Namespace })
		e.text("region", "The `name` of the region.", func(c *base.Context) *string { return &c.Region })
		e.text("ca-cert", "The `file` with the CA's certificate.", func(c *base.Context) *string { return &c.CACert })
		e.text("client-cert", "The `file` with your certificate.", func(c *base.Context) *string { return &c.ClientCert })
		e.text("client-key", "The `file` with the key of -client-cert.", func(c *base.Context) *string { return &c.ClientKey })
		e.text("tls-server-name", "The `name` that the agent's certificate must carry.", func(c *base.Context) *string { return &c.ServerName })
		machines := fs.String("ssh", "", "Reach the API through SSH, on the first of these `machines` that answers: USER@HOST, with commas between. "+
			"Without -address, the cluster's certificate is fetched from the first. An empty value connects directly.")
		e.on("ssh", func(c *base.Context) {
			c.SSH = strings.FieldsFunc(*machines, func(r rune) bool { return r == ',' || r == ' ' })
		})
		e.then(completeSSH)
		e.then(checkContext)
		return func(ctx context.Context, o *base.IO, args []string) error {
			name := args[0]
			path, err := base.ChangeContexts(func(all *base.Contexts) error {
				before, missing := all.Get(name)
				switch {
				case name == base.NoContext:
					return errDefaultContext
				case !base.IsPlainName(name):
					return fmt.Errorf("%q cannot name a context: use letters, digits, dots and dashes", name)
				case create && missing == nil:
					return fmt.Errorf("context %s exists: change it with steppe context set", name)
				case !create && missing != nil:
					return missing
				case before.Unfinished:
					return before.CheckFinished()
				}
				c := before
				for _, change := range e.changes {
					if err := change(ctx, o, &c); err != nil {
						return err
					}
				}
				// Without a pinned authority, only the machines say which cluster a context through SSH means.
				if c.Token != "" && (!before.IsAt(c.Address) || c.CACert == "" && !slices.Equal(before.SSH, c.SSH)) {
					o.Say("The token was for the earlier address, and is removed. Log in again: steppe login -with-token -context %s", name)
					c.Token = ""
				}
				if !before.IsAt(c.Address) {
					c.Others = base.Others{}
				}
				all.Named[name] = c
				return nil
			})
			if err == nil {
				o.Say("Context %s is saved in %s. To use it: steppe context use %[1]s", name, path)
			}
			return err
		}
	}
}

// completeSSH checks a context's machines. If it has no address, it gets that of the first machine's agent, and its authority.
func completeSSH(ctx context.Context, _ *base.IO, c *base.Context) error {
	for _, machine := range c.SSH {
		if _, err := ssh.Host(machine); err != nil {
			return err
		}
	}
	if len(c.SSH) > 0 && strings.HasPrefix(c.Address, "unix:") {
		return errors.New("-ssh needs an address with a port, and not a Unix socket")
	}
	if len(c.SSH) == 0 || c.Address != "" {
		return nil
	}
	host, _ := ssh.Host(c.SSH[0])
	c.Address = "https://" + net.JoinHostPort(host, "4646")
	c.ServerName = cmp.Or(c.ServerName, "localhost") // the certificate of every agent has this name
	if c.CACert != "" {
		return nil
	}
	s, err := ssh.Open(ctx, c.SSH[0], false)
	if err != nil {
		return base.On(c.SSH[0], err)
	}
	defer s.Close()
	authority, err := s.Run(ctx, "cat "+base.DefaultDataDir+"/cluster-ca.pem")
	if err != nil {
		return base.On(c.SSH[0], fmt.Errorf("the cluster's certificate cannot be read, so name it with -ca-cert: %w", err))
	}
	c.CACert, err = base.SaveContextAuthority(authority + "\n")
	return err
}

// checkContext makes the file paths in a CLI context (saved connection settings) absolute, and checks that an API client can be
// created from it.
func checkContext(_ context.Context, _ *base.IO, c *base.Context) (err error) {
	if c.Address == "" {
		return errors.New("a context needs -address, such as https://prod.example.com:4646, or -ssh")
	}
	for _, file := range []*string{&c.CACert, &c.ClientCert, &c.ClientKey} {
		if *file == "" {
			continue
		}
		if !strings.HasPrefix(c.Address, "https://") {
			return errors.New("certificates need an address that begins with https://")
		}
		if *file, err = filepath.Abs(*file); err != nil {
			return err
		}
	}
	_, err = api.New(api.Config{Address: c.Address, TLS: api.TLSConfig{CACert: c.CACert, ClientCert: c.ClientCert, ClientKey: c.ClientKey}})
	return err
}

func useContext(_ context.Context, o *base.IO, args []string) error {
	_, err := base.ChangeContexts(func(all *base.Contexts) error {
		all.Current = args[0]
		_, err := all.Get(args[0])
		return err
	})
	if err == nil {
		o.Say("Your commands now use context %s.", args[0])
		o.WarnOfEnvironment()
	}
	return err
}

func deleteContext(_ context.Context, o *base.IO, args []string) error {
	name := args[0]
	if name == base.NoContext {
		return errDefaultContext
	}
	_, err := base.ChangeContexts(func(all *base.Contexts) error {
		_, err := all.Get(name)
		delete(all.Named, name)
		if all.Current == name {
			all.Current = ""
			o.Say("Your commands now use context %s.", base.NoContext)
		}
		return err
	})
	if err == nil {
		o.Say("Context %s is deleted", name)
	}
	return err
}

// shownContext is a context without its token.
type shownContext struct {
	Name                string
	Current, TokenSaved bool
	base.Context
}

func describeContext(o *base.IO, all *base.Contexts, name string) shownContext {
	c := all.Named[name]
	cfg := o.WithSaved(api.Config{Address: c.Address, Token: c.Token})
	c.Address, c.Token = cmp.Or(cfg.Address, api.DefaultAddress), ""
	return shownContext{Name: name, Current: name == all.InUse(), TokenSaved: cfg.Token != "", Context: c}
}

func listContexts(_ context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	all, err := base.ReadContexts()
	if err != nil {
		return err
	}
	o.WarnOfEnvironment()
	list := []shownContext{describeContext(o, all, base.NoContext)}
	for _, name := range seq.SortedKeys(all.Named) {
		list = append(list, describeContext(o, all, name))
	}
	if done, err := o.Data(data, list); done {
		return err
	}
	o.Table([]string{"Name", "Current", "Address", "Namespace", "Token Saved"}, base.Rows(list, func(c shownContext) []string {
		if len(c.SSH) > 0 {
			c.Address = "SSH to " + strings.Join(c.SSH, ",")
		}
		return []string{c.Name, base.YesNo(c.Current), c.Address, base.Dash(c.Namespace), base.YesNo(c.TokenSaved)}
	}))
	return nil
}

func showContext(_ context.Context, o *base.IO, args []string, data base.DataOptions) error {
	all, err := base.ReadContexts()
	if err != nil {
		return err
	}
	name := all.InUse()
	if len(args) == 1 {
		name = args[0]
	}
	if _, err := all.Get(name); err != nil {
		return err
	}
	o.WarnOfEnvironment()
	c := describeContext(o, all, name)
	if done, err := o.Data(data, c); done {
		return err
	}
	o.Fields("Name", c.Name, "Current", base.YesNo(c.Current), "Address", c.Address, "Namespace", base.Dash(c.Namespace), "Region", base.Dash(c.Region),
		"CA Certificate", base.Dash(c.CACert), "Client Certificate", base.Dash(c.ClientCert), "Token Saved", base.YesNo(c.TokenSaved),
		"SSH", base.Dash(strings.Join(c.SSH, ",")))
	return nil
}
