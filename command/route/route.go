// Package route implements the commands for routes and the ingress, and shows routes for other commands.
package route

import (
	"cmp"
	"context"
	"flag"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
)

// Commands returns the commands of this package.
func Commands() []*base.Command {
	return []*base.Command{
		listCommand, statusCommand, retryCommand, ingressStatusCommand, ingressSetCommand, authorityCommand,
		dnsConnectCommand, dnsStatusCommand, dnsDisconnectCommand,
	}
}

var listCommand = &base.Command{
	Name: "route list", Synopsis: "List the URLs that the cluster serves",
	Long:    "Shows each route with its service, how many instances are ready, and its certificate. Below the table it says what keeps a route from working.",
	Example: "steppe route list\nsteppe route list -namespace '*'",
	New:     func() base.Runner { return &list{} },
}

type list struct {
	base.DataOptions
	job string
}

func (l *list) Flags(fs *flag.FlagSet) {
	l.DataFlags(fs)
	fs.StringVar(&l.job, "job", "", "Only the routes of this `job`.")
}

func (l *list) Run(ctx context.Context, o *base.IO, _ []string) error {
	all, _, err := o.Client.Ingress().Routes(ctx, l.job, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(l.DataOptions, all.Routes); done {
		return err
	}
	if len(all.Routes) == 0 {
		o.Print("No routes. To publish an image: steppe run nginx -domain shop.example.com")
		return nil
	}
	Table(o, all)
	return nil
}

var statusCommand = &base.Command{
	Name: "route status", Synopsis: "Show the routes of a host or a job", Args: "HOST|JOB", MinArgs: 1, MaxArgs: 1,
	Long: "Shows what each route does with a request, its instances, and its certificate with the reason if that is missing. " +
		"To see which route would answer a request, and to check its name in DNS, use steppe explain URL.",
	Example: "steppe route status shop.example.com\nsteppe route status shop",
	New:     base.WithData(status),
}

func status(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	all, err := find(ctx, o, args[0])
	if err != nil {
		return err
	}
	found := all.Routes
	if done, err := o.Data(data, found); done {
		return err
	}
	for i, s := range found {
		if i > 0 {
			o.Print("")
		}
		show(o, all, s)
	}
	instances(ctx, o, found)
	printProblems(o, problems(all))
	return nil
}

// find returns the routes of the named job in the current namespace. Failing that, it takes the name as a host, and returns
// that host's routes in all namespaces.
func find(ctx context.Context, o *base.IO, name string) (*routing.List, error) {
	all, _, err := o.Client.Ingress().Routes(ctx, name, nil)
	if name != "" && err == nil && len(all.Routes) > 0 {
		return all, nil
	}
	hosts := []string{HostOf(name), routing.Wildcard(HostOf(name))}
	if all, err = o.Client.Ingress().RoutesOfHosts(ctx, hosts, &api.Query{Namespace: model.AllNamespaces}); err != nil {
		return nil, err
	}
	for _, host := range hosts {
		if found := seq.Select(all.Routes, func(s *routing.Status) bool { return s.Host == host }); host != "" && len(found) > 0 {
			all.Routes = found
			return all, nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "no route has the host or job %q. See: steppe route list -namespace '*'", name)
}

// HostOf returns the canonical host of a name or a URL.
func HostOf(text string) string {
	if u, err := parseURL(text); err == nil {
		return model.CanonicalHost(u.Hostname())
	}
	return model.CanonicalHost(text)
}

var retryCommand = &base.Command{
	Name: "route retry", Synopsis: "Order a missing certificate again now", Args: "HOST", MinArgs: 1, MaxArgs: 1,
	Long: "After a failed order the cluster waits longer each time before it tries again. " +
		"Use this once you have removed the cause, such as a wrong DNS record. A pause that the authority has asked for is kept.",
	Example: "steppe route retry shop.example.com",
	New:     base.Plain(retry),
}

func retry(ctx context.Context, o *base.IO, args []string) error {
	host := HostOf(args[0])
	q := &api.Query{}
	if all, err := find(ctx, o, host); err == nil { // on an error, carry on and let the servers report what is wrong
		q.Namespace = cmp.Or(seq.Find(slices.Values(all.Routes), (*routing.Status).Served), all.Routes[0]).Namespace
	}
	if _, err := o.Client.Ingress().Retry(ctx, host, q); err != nil {
		return err
	}
	o.Print("The certificate of %s is ordered again. See: steppe route status %s", base.Clean(host), base.Clean(host))
	return nil
}

// OfJob returns a job's routes, or nil if it has none or they cannot be read.
func OfJob(ctx context.Context, o *base.IO, job *model.Job) *routing.List {
	hasBlocks := job.HasRoutes()
	if !routing.Publishes(job) || !hasBlocks && !tags.Uses(job) {
		return nil
	}
	all, _, err := o.Client.Ingress().Routes(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil {
		if hasBlocks { // tags may be meant for another proxy
			o.Say("The job's routes cannot be shown: %s", base.Clean(err.Error()))
		}
		return nil
	}
	if len(all.Routes) == 0 {
		return nil
	}
	return all
}
