// Package namespace implements the commands for namespaces.
package namespace

import (
	"context"
	"flag"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/tenantspec"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/quota"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/topdomain"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images/signing"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

var resource = base.Resource[tenancy.Namespace]{
	Noun:  "namespace",
	API:   func(c *api.Client) base.Endpoint[tenancy.Namespace] { return c.Namespaces() },
	Parse: tenantspec.Namespace,
	Name:  func(n *tenancy.Namespace) string { return n.Name },
	Stored: func(ctx context.Context, o *base.IO, n *tenancy.Namespace) {
		sayWhoConnects(o, n)
		warnUnguarded(ctx, o, n)
		warnOfViolations(ctx, o, n)
		warnOfServedHosts(ctx, o, n)
		warnOfFormer(ctx, o, n.Name)
	},
	Replaced: func(ctx context.Context, o *base.IO, before, after *tenancy.Namespace) {
		for _, text := range changedRules(before, after) {
			o.Say("%s", base.Clean(text))
		}
		warnOfRunning(ctx, o, before, after)
	},
	Columns: []string{"Name", "Quota", "Description"},
	Row: func(n *tenancy.Namespace) []string {
		return []string{n.Name, base.Dash(n.Quota), base.Dash(n.Description)}
	},
}

// Apply is "namespace apply".
var Apply = &base.Command{
	Name: "namespace apply", Synopsis: "Create or change a namespace", Args: "FILE|NAME", MinArgs: 1, MaxArgs: 1,
	Long: `Give either a file that describes the namespace (- is standard input), or the namespace's name with options. ` +
		`A file replaces all settings, so anything that it leaves out is removed. Options change only the settings that they name.
A namespace's rules apply to jobs that are submitted after the change. Who may connect changes for running instances too. ` +
		`By default, other namespaces reach only its pods and its public ports.`,
	Example: "steppe namespace apply team-a.hcl\nsteppe namespace apply -description 'Team A' -quota team-a team-a",
	New:     func() base.Runner { return &apply{file: resource.Apply()} },
}

type apply struct {
	description, quota                 string
	closed, open, reachesAll, metadata bool
	publicNames                        base.Strings
	flags                              *flag.FlagSet
	file                               base.Runner
}

func (a *apply) Flags(fs *flag.FlagSet) {
	a.flags = fs
	fs.StringVar(&a.description, "description", "", "A descriptive `text`.")
	fs.StringVar(&a.quota, "quota", "", "The `name` of the quota that bounds the namespace; empty for none.")
	fs.BoolVar(&a.closed, "closed", false,
		"Close its pods and public ports too: only its own instances and routes connect, and what a network policy allows. -closed=false is -open.")
	fs.BoolVar(&a.open, "open", false, "Let the instances of all namespaces connect to it. -open=false returns to the default.")
	fs.BoolVar(&a.reachesAll, "reaches-all", false, "Let its instances connect to all namespaces and Compose projects, as monitoring must.")
	fs.BoolVar(&a.metadata, "cloud-metadata", false, "Let its containers reach the cloud's metadata service, which has the machine's credentials.")
	fs.Var(&a.publicNames, "public-name", "A `name` such as web.dev that stays the internet's, although the namespace is called dev. Repeatable.")
	a.file.Flags(fs)
}

func (a *apply) Run(ctx context.Context, o *base.IO, args []string) error {
	arg := args[0]
	if _, err := os.Stat(arg); err == nil || arg == "-" || strings.ContainsAny(arg, "./") {
		if base.Given(a.flags, "description") || base.Given(a.flags, "quota") {
			return model.Errorf(model.CodeInvalid, "-description and -quota go with a name; %s is a file, which says both", arg)
		}
		for _, name := range []string{"closed", "open", "reaches-all", "cloud-metadata", "public-name"} {
			if base.Given(a.flags, name) {
				return model.Errorf(model.CodeInvalid, "-%s goes with a name; %s is a file: write that setting in it", name, arg)
			}
		}
		return a.file.Run(ctx, o, args)
	}
	ns, _, err := o.Client.Namespaces().Get(ctx, arg, nil)
	if model.CodeOf(err) == model.CodeNotFound {
		ns = &tenancy.Namespace{Name: arg}
		err = nil
	}
	if err != nil {
		return err
	}
	if base.Given(a.flags, "description") {
		ns.Description = a.description
	}
	if base.Given(a.flags, "quota") {
		ns.Quota = a.quota
	}
	if base.Given(a.flags, "closed") {
		ns.Closed, ns.Open = a.closed, !a.closed
	}
	if base.Given(a.flags, "open") {
		ns.Open, ns.Closed = a.open, ns.Closed && (a.closed || !a.open)
	}
	if base.Given(a.flags, "reaches-all") {
		ns.ReachesAll = a.reachesAll
	}
	if base.Given(a.flags, "cloud-metadata") {
		ns.CloudMetadata = a.metadata
	}
	for _, name := range a.publicNames {
		seq.AddOnce(&ns.PublicNames, name)
	}
	return resource.Store(ctx, o, ns)
}

func sayWhoConnects(o *base.IO, n *tenancy.Namespace) {
	if n.Open {
		o.Say("All other namespaces can connect to %s. To close it: steppe namespace apply -open=false %[1]s", n.Name)
	}
	if topdomain.IsTakenBy(n.Name) {
		o.Say("Names such as web.%s belong to the cluster, and its jobs reach no public domain of that form. To keep one: -public-name NAME", n.Name)
	}
}

// warnOfViolations names the stored jobs that break the namespace's rules, also in its previews.
func warnOfViolations(ctx context.Context, o *base.IO, n *tenancy.Namespace) {
	if !n.Capabilities.RestrictsContent() && !n.Capabilities.RestrictsContainers() && n.Meta[tenancy.PodSecurityEnforce] == "" {
		return
	}
	for _, each := range withPreviews(ctx, o, n) {
		warnOfJobs(ctx, o, each, each != n)
	}
}

func warnOfJobs(ctx context.Context, o *base.IO, n *tenancy.Namespace, isPreview bool) {
	where := ""
	if isPreview {
		where = "in " + n.Name + ", "
	}
	q := &api.Query{Namespace: n.Name}
	stubs, _, err := o.Client.Jobs().List(ctx, q)
	for _, stub := range stubs {
		if stub.ParentID != "" {
			continue
		}
		var job *model.Job
		if job, _, err = o.Client.Jobs().Get(ctx, stub.ID, q); err != nil {
			break
		}
		if len(n.Violations(job)) > 0 {
			o.Say("Warning: %s", base.Clean(where+n.Warnings(job)[0]))
		}
	}
	if err != nil {
		o.Say("Could not check whether its jobs follow the rules: %s", base.Clean(err.Error()))
	}
}

// warnOfServedHosts warns about other namespaces' routes for host names that this namespace has now reserved.
func warnOfServedHosts(ctx context.Context, o *base.IO, n *tenancy.Namespace) {
	if n.Capabilities == nil || len(n.Capabilities.RouteHosts) == 0 {
		return
	}
	routes, _, err := o.Client.Ingress().Routes(ctx, "", &api.Query{Namespace: model.AllNamespaces})
	if err != nil {
		o.Say("Could not check whether other namespaces serve its hosts: %s", base.Clean(err.Error()))
		return
	}
	for _, r := range routes.Routes {
		if r.Namespace != n.Name && n.Reservation(r.Host) > 0 {
			o.Say("Warning: job %q of namespace %q already serves %s, and keeps it until that route is removed", r.JobID, r.Namespace, base.Clean(r.Host))
		}
	}
}

// warnUnguarded warns about instances that network policies cannot protect, although their namespace is closed.
func warnUnguarded(ctx context.Context, o *base.IO, n *tenancy.Namespace) {
	if !n.Closed {
		return
	}
	s, err := o.Client.Network().PolicyStatus(ctx, n.Name, policy.ClosedName)
	if err != nil {
		o.Say("Could not check whether all of its instances are guarded: %s", base.Clean(err.Error()))
		return
	}
	for _, text := range s.Warnings {
		o.Say("Warning: %s", base.Clean(text))
	}
}

// Delete is "namespace delete".
var Delete = &base.Command{
	Name: "namespace delete", Synopsis: "Delete a namespace", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long: "This is refused while the namespace has jobs that have not ended. Jobs that have ended go to the trash with it; see steppe undo. " +
		"ACL policies are detached from its tasks, and Kubernetes bindings lose its accounts.",
	Example: "steppe namespace delete team-a",
	New:     func() base.Runner { return &remove{} },
}

type remove struct{ base.TrashOptions }

func (r *remove) Flags(fs *flag.FlagSet) { r.TrashFlags(fs) }

func (r *remove) Run(ctx context.Context, o *base.IO, args []string) error {
	send := o.Client.Namespaces().Delete
	if r.Forever {
		send = o.Client.Namespaces().Erase
	}
	policies, _, _ := o.Client.ACL().Policies().List(ctx, nil) // this fails while access control is off
	if err := send(ctx, args[0]); err != nil {
		return err
	}
	o.Say("Namespace %s is deleted", base.Clean(args[0]))
	r.SayTrashed(ctx, o, trash.Ref{Kind: trash.Namespace, Name: args[0]})
	sayWhatIsDetached(ctx, o, args[0], policies)
	warnOfSilentRegions(ctx, o, args[0])
	return nil
}

// warnOfSilentRegions names the regions that the servers cannot have asked whether the namespace is in use there.
func warnOfSilentRegions(ctx context.Context, o *base.IO, name string) {
	regions, _ := o.Client.Cluster().Regions(ctx)
	if len(regions) < 2 {
		return
	}
	for _, region := range regions {
		asking, cancel := context.WithTimeout(ctx, 3*time.Second)
		_, _, err := o.Client.WithRegion(region).Namespaces().List(asking, nil)
		cancel()
		if err != nil && model.CodeOf(err) != model.CodeDenied {
			o.Say("Warning: region %s does not answer. If it follows this one and has anything in the namespace, it keeps it. "+
				"Before another team gets the name, run: steppe namespace delete -region %[1]s %s", base.Clean(region), base.Clean(name))
		}
	}
}

// List is "namespace list".
var List = &base.Command{
	Name: "namespace list", Synopsis: "List namespaces",
	Long:    "Lists all namespaces with their quotas.",
	Example: "steppe namespace list",
	New:     resource.List,
}

// Inspect is "namespace inspect".
var Inspect = &base.Command{
	Name: "namespace inspect", Synopsis: "Print a namespace as JSON", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long:    "You can edit the output and give it to namespace apply.",
	Example: "steppe namespace inspect team-a",
	New:     resource.Inspect(nil),
}

// Status is "namespace status".
var Status = &base.Command{
	Name: "namespace status", Synopsis: "Show a namespace, its rules, and what its quota has in use", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long:    "If several namespaces share the quota, the output shows their combined use.",
	Example: "steppe namespace status team-a",
	New:     resource.Status(show, nil),
}

func show(ctx context.Context, o *base.IO, n *tenancy.Namespace) error {
	fields := []string{"Name", n.Name, "Description", base.Dash(n.Description), "Quota", base.Dash(n.Quota)}
	o.Fields(append(fields, rules(n)...)...)
	o.Section("Meta", nil, base.Pairs(n.Meta))
	if n.Quota == "" {
		return nil
	}
	err := quota.ShowUse(ctx, o, n.Quota)
	if model.CodeOf(err) == model.CodeDenied {
		o.Say("The limits and the use of quota %q are left out: your token may not read quotas.", n.Quota)
		return nil
	}
	return err
}

// rules returns a namespace's restrictions on jobs, as label and value pairs.
func rules(n *tenancy.Namespace) []string {
	var out []string
	add := func(name string, list []string) {
		if len(list) > 0 {
			out = append(out, name, strings.Join(list, ", "))
		}
	}
	mark := func(name string, set bool) {
		if set {
			out = append(out, name, base.YesNo(true))
		}
	}
	mark("Closed", n.Closed)
	mark("Open to All Namespaces", n.Open)
	mark("Reaches All Namespaces", n.ReachesAll)
	mark("Reaches Cloud Metadata", n.CloudMetadata)
	add("Public Names", n.PublicNames)
	if c := n.Capabilities; c != nil {
		add("Enabled Drivers", c.EnabledTaskDrivers)
		add("Disabled Drivers", c.DisabledTaskDrivers)
		add("Enabled Network Modes", c.EnabledNetworkModes)
		add("Disabled Network Modes", c.DisabledNetworkModes)
		add("Static Ports", strings.Fields(strings.ReplaceAll(c.StaticPorts, ",", " ")))
		add("Node Ports", strings.Fields(strings.ReplaceAll(c.NodePorts, ",", " ")))
		add("Route Hosts", c.RouteHosts)
		add("Outside Backends", c.OutsideBackends)
		add("Registries", c.Registries)
		add("NFS Exports", c.NFSExports)
		mark("No Root", c.NoRoot)
		mark("User Namespaces", c.UserNamespaces)
		add("Images Signed By", signers(c.SignedImages))
	}
	if r := n.NodePoolConfiguration; r != nil {
		add("Default Node Pool", []string{n.Pool()})
		add("Allowed Node Pools", r.Allowed)
		if r.Allowed != nil && len(r.Allowed) == 0 {
			add("Allowed Node Pools", []string{"none but the default"})
		}
		add("Denied Node Pools", r.Denied)
	}
	return append(out, scheduling(n.SchedulerConfiguration)...)
}

func signers(rule *tenancy.SignedImages) (list []string) {
	if rule == nil {
		return nil
	}
	for _, text := range rule.Keys {
		key, _ := signing.Parse(text) // the servers have checked it
		list = append(list, "key "+key.String())
	}
	if rule.TrustBuilds {
		list = append(list, "the cluster's builds")
	}
	return list
}

func scheduling(r *tenancy.SchedulingRules) []string {
	if r == nil {
		return nil
	}
	var out []string
	if r.SchedulerAlgorithm != "" {
		out = append(out, "Scheduler Algorithm", r.SchedulerAlgorithm)
	}
	if r.MemoryOversubscriptionEnabled != nil {
		out = append(out, "Memory Oversubscription", base.YesNo(*r.MemoryOversubscriptionEnabled))
	}
	if r.MaxPriority > 0 {
		out = append(out, "Highest Priority", strconv.Itoa(r.MaxPriority))
	}
	if r.Weight != nil {
		out = append(out, "Weight", strconv.FormatFloat(*r.Weight, 'g', -1, 64))
	}
	return out
}
