package variable

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

var loginCommand = &base.Command{
	Name: "registry login", Synopsis: "Store a registry's login for all nodes", Args: "[REGISTRY]", MaxArgs: 1,
	Long: "REGISTRY is host[:port] as in the names of images; without it, Docker Hub. " +
		"The login is stored encrypted, and serves the jobs of all namespaces. A job's own auth block wins. " +
		"The command does not contact the registry, so test the login with steppe image pull. This needs a management token.",
	Example: "steppe registry login -u ci registry.example.com\nsteppe registry login -u ci -password-stdin registry.example.com",
	New:     func() base.Runner { return &login{} },
}

var logoutCommand = &base.Command{
	Name: "registry logout", Synopsis: "Delete a registry's login", Args: "[REGISTRY]", MaxArgs: 1,
	Long:    "Images that are already on the nodes can still be used.",
	Example: "steppe registry logout registry.example.com",
	New:     base.Plain(logout),
}

var loginsCommand = &base.Command{
	Name: "registry list", Synopsis: "List the registry logins, without passwords",
	Long:    "This needs a management token.",
	Example: "steppe registry list",
	New:     base.WithData(listLogins),
}

// registryHost reads the optional argument.
func registryHost(args []string) (string, error) {
	return model.RegistryHost(append(args, model.DockerHub)[0])
}

type login struct {
	user, password string
	stdin          bool
}

func (l *login) Flags(fs *flag.FlagSet) {
	fs.StringVar(&l.user, "u", "", "The user's `name`; also -username. Default: ask.")
	fs.StringVar(&l.user, "username", "", base.Unlisted)
	fs.StringVar(&l.password, "p", "", "The `password` or token; also -password. Other users of this machine can see it. Default: ask.")
	fs.StringVar(&l.password, "password", "", base.Unlisted)
	fs.BoolVar(&l.stdin, "password-stdin", false, "Read the password from standard input.")
}

func (l *login) Run(ctx context.Context, o *base.IO, args []string) error {
	host, err := registryHost(args)
	if err != nil {
		return err
	}
	switch {
	case l.stdin && (l.password != "" || l.user == ""):
		err = invalid("-password-stdin needs -u, and excludes -p")
	case l.stdin:
		l.password, err = o.ReadText("-", model.MaxVariableBytes)
		l.password = strings.TrimRight(l.password, "\r\n")
	case l.user == "" || l.password == "":
		err = l.ask(ctx, o)
	}
	if err != nil {
		return err
	}
	if l.user == "" || l.password == "" {
		return invalid("the user's name or the password is empty")
	}
	_, _, err = o.Client.Variables().Put(ctx, model.RegistryLogin(host, l.user, l.password), nil, nil)
	if err == nil {
		o.Say("Stored the login for %s. Try it with: steppe image pull %[1]s/IMAGE", host)
	}
	return err
}

// ask prompts for a missing user name or password. Ctrl-C aborts it and restores the terminal's echo.
func (l *login) ask(ctx context.Context, o *base.IO) error {
	tty := base.Terminal(o.In)
	if tty == nil {
		return invalid("there is no terminal to prompt on: give -u NAME and -password-stdin")
	}
	var err error
	if l.user == "" {
		fmt.Fprint(o.Err, "Username: ")
		l.user, err = o.ReadLine(ctx)
		l.user = strings.TrimSpace(l.user)
	}
	if err == nil && l.password == "" {
		l.password, err = o.AskSecret(ctx, tty, "Password: ")
	}
	return err
}

func logout(ctx context.Context, o *base.IO, args []string) error {
	host, err := registryHost(args)
	if err != nil {
		return err
	}
	_, err = o.Client.Variables().Delete(ctx, model.RegistryLoginPath(host), nil, api.Forever(&api.Query{Namespace: model.DefaultNamespace}))
	if model.CodeOf(err) == model.CodeNotFound {
		return model.Errorf(model.CodeNotFound, "there is no login for %s: see steppe registry list", host)
	}
	if err == nil {
		o.Say("Deleted the login for %s", host)
	}
	return err
}

func listLogins(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	q := &api.Query{Namespace: model.DefaultNamespace, Prefix: model.RegistryLogins}
	all, _, err := o.Client.Variables().List(ctx, q)
	if err != nil {
		return err
	}
	items := []map[string]any{}
	var rows [][]string
	for _, stub := range all {
		v, _, err := o.Client.Variables().Get(ctx, stub.Path, q)
		if err != nil {
			return err
		}
		host := cmp.Or(v.Items["registry"], strings.TrimPrefix(v.Path, model.RegistryLogins))
		items = append(items, map[string]any{"Registry": host, "Username": v.Items["username"], "ModifyTime": v.ModifyTime})
		rows = append(rows, []string{host, v.Items["username"], base.Time(time.Unix(0, v.ModifyTime))})
	}
	if done, err := o.Data(data, items); done {
		return err
	}
	if rows == nil {
		o.Say("No registry logins: add one with steppe registry login")
		return nil
	}
	o.Table([]string{"Registry", "Username", "Last Updated"}, rows)
	return nil
}
