package app

import (
	"context"
	"flag"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/reach"
)

var domainAdd = &base.Command{
	Name: "domain add", Synopsis: "Serve an app under further host names, or change how", Args: "APP HOST...", MinArgs: 2, MaxArgs: -1,
	Long: "If the service has a route, the new host gets its rules, such as paths and a password. " +
		"The HOST auto is a name below the cluster's domain. For a host that the app has, the options change only what you name." + aboutSettings,
	Example: "steppe domain add shop shop.example.com\nsteppe domain add -port 9000 shop/admin admin.example.com\n" +
		"steppe domain add shop www.example.com -redirect example.com\nsteppe domain add shop staging.example.com -user team\n" +
		"steppe domain add shop admin.example.com -login -roles support -open /webhooks",
	New: func() base.Runner { return &domainAdding{} },
}

type domainAdding struct {
	changing
	flags                       *flag.FlagSet
	redirect, user, roles, open string
	compress, login             bool
}

func (d *domainAdding) Flags(fs *flag.FlagSet) {
	d.changing.Flags(fs)
	fs.IntVar(&d.change.DomainPort, "port", 0, "The `port` at which the service speaks HTTP. Default: that of its route, its only one, or 80 if it has that.")
	fs.StringVar(&d.redirect, "redirect", "", "Send visitors on to this `host` or URL, with their path. -redirect= ends that.")
	fs.StringVar(&d.user, "user", "", "Ask visitors for this user `name` and a password, which is read from standard input or asked for. -user= ends that.")
	fs.BoolVar(&d.login, "login", false, "Serve only teammates, who log in with the cluster. -login=false ends that.")
	fs.StringVar(&d.roles, "roles", "", "The `roles` or policies, separated by commas, that the login admits. Default: all who may read the namespace.")
	fs.StringVar(&d.open, "open", "", "The `paths`, separated by commas, that need no login, such as those of webhooks.")
	fs.BoolVar(&d.compress, "compress", false, "Compress text. -compress=false ends that.")
	d.flags = fs
}

func (d *domainAdding) readRules(ctx context.Context, o *base.IO) error {
	var rules apps.DomainRules
	if base.Given(d.flags, "redirect") {
		rules.Redirect = &d.redirect
	}
	if base.Given(d.flags, "compress") {
		rules.Compress = &d.compress
	}
	if base.Given(d.flags, "login") {
		rules.TeamOnly = &d.login
	}
	list := func(text string) *[]string {
		return new(append([]string{}, strings.Fields(strings.ReplaceAll(text, ",", " "))...))
	}
	if base.Given(d.flags, "roles") {
		rules.Roles = list(d.roles)
	}
	if base.Given(d.flags, "open") {
		rules.Open = list(d.open)
	}
	if base.Given(d.flags, "user") {
		rules.Login = new("")
	}
	if strings.Contains(d.user, ":") {
		return model.Errorf(model.CodeInvalid, "-user takes only the name: the password is read from standard input")
	}
	if d.user != "" {
		password, err := readSecret(ctx, o, "Password")
		if err != nil {
			return err
		}
		rules.Login = new(d.user + ":" + password)
	}
	if rules != (apps.DomainRules{}) {
		d.change.DomainRules = &rules
	}
	return nil
}

func (d *domainAdding) Run(ctx context.Context, o *base.IO, args []string) error {
	d.change.AddDomains = args[1:]
	if err := d.readRules(ctx, o); err != nil {
		return err
	}
	if err := d.send(ctx, o, args[0]); err != nil || d.change.DryRun || d.stored {
		return err
	}
	switch {
	case args[1] == apps.AutoHost:
		o.Say("For its name: steppe domain list %s", base.Clean(args[0]))
	case reach.OfHost(model.CanonicalHost(args[1])) == reach.Machines:
		o.Say("%s works only on the cluster's own machines.", base.Clean(args[1]))
	default:
		o.Say("To check its address and certificate: steppe explain https://%s", base.Clean(args[1]))
	}
	return nil
}

var domainDelete = &base.Command{
	Name: "domain delete", Synopsis: "Stop serving an app under host names", Args: "APP HOST...", MinArgs: 2, MaxArgs: -1,
	Long:    "A host from the app's file can be removed too, unless its route has rules of its own." + aboutSettings,
	Example: "steppe domain delete shop old.example.com",
	New:     func() base.Runner { return &domainDeleting{} },
}

type domainDeleting struct{ changing }

func (d *domainDeleting) Run(ctx context.Context, o *base.IO, args []string) error {
	d.change.RemoveDomains = args[1:]
	return d.send(ctx, o, args[0])
}

var domainList = &base.Command{
	Name: "domain list", Synopsis: "List an app's host names, and where they come from", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long:    "For the hosts of all apps, with their health and certificates, see steppe route list.",
	Example: "steppe domain list shop",
	New:     base.WithData(listDomains),
}

func listDomains(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	type row struct {
		Service string
		apps.Domain
	}
	list, err := services(ctx, o, args[0])
	if err != nil {
		return err
	}
	rows := []row{}
	for _, s := range list {
		for _, d := range s.Domains {
			rows = append(rows, row{s.Name, d})
		}
	}
	if done, err := o.Data(data, rows); done {
		return err
	}
	o.TableOr("No domains. To add one: steppe domain add APP HOST", []string{"Host", "Service", "From", "Rules"},
		base.Rows(rows, func(r row) []string { return []string{r.Host, r.Service, string(r.Source), rulesOf(r.Domain)} }))
	return nil
}

func rulesOf(d apps.Domain) string {
	var rules []string
	if d.Redirect != "" {
		rules = append(rules, "redirects to "+d.Redirect)
	}
	if d.User != "" {
		rules = append(rules, "password of "+d.User)
	}
	if d.Team != nil {
		rules = append(rules, "login for "+d.Team.Describe())
	}
	if d.TakesGuards {
		rules = append(rules, "guarded like the other hosts")
	}
	if reach.OfHost(d.Host) == reach.Machines {
		rules = append(rules, "only on the cluster's machines")
	}
	if d.Compress {
		rules = append(rules, "compressed")
	}
	return strings.Join(rules, ", ")
}
