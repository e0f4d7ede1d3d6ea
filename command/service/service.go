// Package service implements the commands for the service catalogue, and shows services for other commands.
package service

import (
	"context"
	"flag"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

// List is "service list".
var List = &base.Command{
	Name: "service list", Synopsis: "List services",
	Long: "Shows each service with its virtual address and how many instances are ready. " +
		"-json and -t give the services that have a ready instance, as /v1/services does.",
	Example: "steppe service list\nsteppe service list -namespace '*'",
	New:     func() base.Runner { return &list{} },
}

type list struct {
	base.DataOptions
	name string
}

func (l *list) Flags(fs *flag.FlagSet) {
	l.DataFlags(fs)
	fs.StringVar(&l.name, "name", "", "Only those whose name begins with this `prefix`.")
}

func (l *list) Run(ctx context.Context, o *base.IO, _ []string) error {
	q := &api.Query{Prefix: l.name}
	ready, _, err := o.Client.Services().List(ctx, q)
	if err != nil {
		return err
	}
	if done, err := o.Data(l.DataOptions, ready); done {
		return err
	}
	c, _, err := o.Client.Services().Status(ctx, "", "", q)
	if err != nil {
		return err
	}
	rows := base.Rows(c.Services, func(s *insight.Service) []string {
		return []string{s.Name, s.Namespace, Address(s), readiness(s), base.Dash(tags(s))}
	})
	o.TableOr("No services", []string{"Service Name", "Namespace", "Address", "Ready", "Tags"}, rows)
	if l.Verbose && c.Range != "" {
		o.Print("\nRange %s: %d addresses used, %d free", c.Range, c.AddressesUsed, c.AddressesFree)
	}
	return nil
}

// Info is "service status".
var Info = &base.Command{
	Name: "service status", Synopsis: "Show a service with its instances", Args: "SERVICE", MinArgs: 1, MaxArgs: 1,
	Long: "Shows the address and names of a service, each instance with its health and node, and why instances get no connections. " +
		"-verbose adds registration ids, meta and checks. -json, -t, -filter and pages give the ready instances only, as /v1/service does.",
	Example: "steppe service status web\nsteppe service status -verbose web",
	New:     base.WithPages(info),
}

func info(ctx context.Context, o *base.IO, args []string, data base.DataOptions, page base.ListOptions) error {
	s, err := Find(ctx, o, args[0])
	if err != nil {
		return err
	}
	q := page.Query()
	q.Namespace = s.Namespace
	ready, meta, err := o.Client.Services().Get(ctx, s.Name, q)
	if err != nil {
		return err
	}
	defer o.More(meta)
	if done, err := o.Data(data, ready); done {
		return err
	}
	shown := s.Instances
	if page != (base.ListOptions{}) {
		shown = slices.DeleteFunc(slices.Clone(shown), func(x *insight.ServiceInstance) bool {
			return !slices.ContainsFunc(ready, func(r *model.ServiceRegistration) bool { return r.ID == x.ID })
		})
	}
	Show(o, s, shown, data.Verbose)
	return nil
}

// Find returns the service with the given name, or else the only service whose name has that prefix.
func Find(ctx context.Context, o *base.IO, name string) (*insight.Service, error) {
	c, _, err := o.Client.Services().Status(ctx, name, "", nil)
	if err == nil && len(c.Services) == 0 {
		c, _, err = o.Client.Services().Status(ctx, "", "", &api.Query{Prefix: name})
	}
	switch {
	case err != nil:
		return nil, err
	case len(c.Services) == 0 || name == "":
		return nil, model.Errorf(model.CodeNotFound, "no service %q. See: steppe service list", name)
	case len(c.Services) == 1:
		return c.Services[0], nil
	}
	rows := seq.Map(c.Services, func(s *insight.Service) []string { return []string{s.Name, s.Namespace} })
	return nil, base.Ambiguous("service", name, rows)
}

// Delete is "service delete".
var Delete = &base.Command{
	Name: "service delete", Synopsis: "Take an instance out of the catalogue", Args: "SERVICE ID", MinArgs: 2, MaxArgs: 2,
	Long: "The instance gets no new connections, but its tasks keep running. It stays out of the service until its node registers it again, " +
		"for example when the allocation is replaced. ID is the id of the registration, or a prefix of the allocation's id.",
	Example: "steppe service delete web 8f2c1a07",
	New:     base.Plain(remove),
}

func remove(ctx context.Context, o *base.IO, args []string) error {
	name, id := args[0], args[1]
	c, _, err := o.Client.Services().Status(ctx, name, "", nil)
	if err != nil {
		return err
	}
	var found [][]string // id and namespace
	for _, s := range c.Services {
		for _, i := range s.Instances {
			if i.Out == "" && (i.ID == id || id != "" && strings.HasPrefix(i.AllocID, id)) {
				found = append(found, []string{i.ID, s.Namespace})
			}
		}
	}
	if len(found) == 0 {
		return model.Errorf(model.CodeNotFound, "service %q has no registration %q. See: steppe service status -verbose %s", name, id, base.Clean(name))
	}
	if len(found) > 1 {
		return base.Ambiguous("registration", id, found)
	}
	if _, err := o.Client.Services().Delete(ctx, name, found[0][0], &api.Query{Namespace: found[0][1]}); err != nil {
		return err
	}
	o.Print("Deleted service registration %s", base.Clean(found[0][0]))
	return nil
}

// Renumber is "service renumber".
var Renumber = &base.Command{
	Name: "service renumber", Synopsis: "Move the virtual addresses into another range", Args: "RANGE", MinArgs: 1, MaxArgs: 1,
	Long: "First set service_range on all servers and restart them. The command then gives every service outside the new range a new address, " +
		"so programs have to look up its name again. You do not need the command if the new range contains the old one.",
	Example: "steppe service renumber 10.96.0.0/16",
	New:     base.Plain(renumber),
}

func renumber(ctx context.Context, o *base.IO, args []string) error {
	if _, err := o.Client.Services().Renumber(ctx, args[0], nil); err != nil {
		return err
	}
	o.Print("Services have their addresses from %s", args[0])
	return nil
}
