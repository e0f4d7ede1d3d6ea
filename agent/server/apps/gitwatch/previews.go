package gitwatch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	postgres = "postgres"
	// linkLocal is where clouds hand out a machine's credentials.
	linkLocal = "169.254.0.0/16"
	// internet6 leaves out the private addresses of IPv6, among which clouds do the same.
	internet6 = "2000::/3"
	// translated is how a machine with only IPv6 reaches IPv4 through its provider (RFC 6052).
	translated          = "64:ff9b::/96"
	translatedLinkLocal = "64:ff9b::a9fe:0/112"
	// maxDismissed bounds the record of a repository with many branches.
	maxDismissed = 1000
	// metaRules is the meta key of a preview's namespace that has the ModifyIndex of the namespace whose rules it has.
	metaRules = "steppe.preview.rules"
)

func (c *change) dropPreviews(drop func(position int, b *repos.Branch) bool) {
	for i := len(c.Previews) - 1; i >= 0; i-- {
		if drop(i, &c.Previews[i]) {
			c.stop(&c.Previews[i])
			c.Previews = slices.Delete(c.Previews, i, i+1)
		}
	}
}

func (c *change) dismiss(branch, commit string) {
	if c.Dismissed == nil {
		c.Dismissed = map[string]string{}
	}
	if len(c.Dismissed) < maxDismissed {
		c.Dismissed[branch] = commit
	}
}

// choosePreviews gives the free places to the branches that lack one.
func (c *change) choosePreviews(heads map[string]string) {
	// Of many branches that appear at once, most are old. Each gets its preview with its next commit.
	crowd := len(c.Previews)+c.LeftOut == 0 && len(heads)-1 > c.MaxPreviews
	c.dropPreviews(func(_ int, b *repos.Branch) bool { return heads[b.Name] == "" || b.Name == c.Main.Name })
	maps.DeleteFunc(c.Dismissed, func(name, commit string) bool { return heads[name] != commit || c.MaxPreviews == 0 })
	c.LeftOut = 0
	for _, name := range seq.SortedKeys(heads) {
		if c.MaxPreviews == 0 || c.Branch(name) != nil {
			continue
		}
		if crowd {
			c.dismiss(name, heads[name])
		}
		namespace := c.PreviewNamespace(name)
		// A namespace that exists is somebody else's, or is still being deleted.
		if len(c.Previews) >= c.MaxPreviews || c.Dismissed[name] != "" || lists(c.Source, namespace) || c.snap.Namespace(namespace) != nil {
			c.LeftOut++
			continue
		}
		c.Previews = append(c.Previews, repos.Branch{Name: name, Namespace: namespace})
	}
}

func lists(s *repos.Source, namespace string) bool {
	return s != nil && slices.ContainsFunc(s.Previews, func(b repos.Branch) bool { return b.Namespace == namespace })
}

// databasesOf returns the database and the cache of the app that its previews get too: those in the usual variables, or else
// those with the names that -db gives. Any others may be another app's.
func databasesOf(snap *state.Snapshot, s *repos.Source) []*model.Job {
	usual, named := map[string]*model.Job{}, map[string]*model.Job{} // by the usual variable
	for _, job := range jobsOf(snap, s) {
		for _, setting := range job.Settings {
			switch database := snap.Job(s.Namespace, setting.Database); {
			case database == nil || settings.UsualVariable(database) == "":
			case setting.Name == settings.UsualVariable(database) && (usual[setting.Name] == nil || job.ID == s.App):
				usual[setting.Name] = database
			case database.ID == s.App+"-db" || database.ID == s.App+"-cache":
				named[settings.UsualVariable(database)] = database
			}
		}
	}
	maps.Copy(named, usual)
	return seq.Map(seq.SortedKeys(named), func(variable string) *model.Job { return named[variable] })
}

func jobsOf(snap *state.Snapshot, s *repos.Source) []*model.Job {
	return apps.Of(snap.JobsAndWaiting(s.Namespace), s.App).Jobs
}

// databaseOption returns the -db with which a preview gets its own database in the same variables as the app.
func databaseOption(snap *state.Snapshot, s *repos.Source, database *model.Job) string {
	var parts, variable string
	usual := false
	for _, job := range jobsOf(snap, s) {
		for _, setting := range job.Settings {
			switch {
			case setting.Database != database.ID:
			case setting.Part != "":
				parts = ",parts"
			case setting.Name == settings.UsualVariable(database):
				usual = true
			default:
				variable = ",variable=" + setting.Name
			}
		}
	}
	if usual {
		variable = ""
	}
	return database.Meta[apps.MetaDatabase] + parts + variable
}

// previewNamespace has the quota and the rules of the app's namespace, and takes nothing from a node.
func previewNamespace(parent *tenancy.Namespace, s *repos.Source, b *repos.Branch) *tenancy.Namespace {
	const none = "none"
	rules := *cmp.Or(parent.Capabilities, &tenancy.Capabilities{})
	rules.RouteHosts = nil // admission replaces the hosts
	rules.StaticPorts, rules.NodePorts = none, none
	rules.OutsideBackends, rules.NFSExports = []string{none}, []string{none}
	rules.EnabledNetworkModes = []string{model.NetworkBridge, model.NetworkNone}
	scheduling := *cmp.Or(parent.SchedulerConfiguration, &tenancy.SchedulingRules{})
	scheduling.MaxPriority = min(cmp.Or(scheduling.MaxPriority, model.DefaultPriority), model.DefaultPriority)
	level := "baseline"
	if parent.Meta[tenancy.PodSecurityEnforce] == "restricted" {
		level = "restricted"
	}
	return &tenancy.Namespace{
		Name: b.Namespace, Description: "A preview of " + s.App + ". It is deleted with its branch.", Closed: true,
		Meta:  map[string]string{repos.MetaPreview: s.Key(), metaRules: fmt.Sprint(parent.ModifyIndex), tenancy.PodSecurityEnforce: level},
		Quota: parent.Quota, Capabilities: &rules, NodePoolConfiguration: parent.NodePoolConfiguration, SchedulerConfiguration: &scheduling,
	}
}

// preparePreview makes what is missing of a preview's namespace and databases.
func (h *Handlers) preparePreview(ctx context.Context, c *change, b *repos.Branch) error {
	if ns := c.snap.Namespace(b.Namespace); ns != nil && repos.OwnerOf(ns) != c.Key() {
		return conflict("the namespace %s exists, and is not this preview's: rename the branch", b.Namespace)
	}
	if err := checkPreviews(c.snap, c.Source); err != nil {
		return err
	}
	outbound := &model.NetworkRules{Allow: []*model.NetworkRule{
		{Job: policy.Any}, {CIDR: "0.0.0.0/0", Except: []string{c.snap.MeshConfig().Range, linkLocal}},
		{CIDR: internet6}, {CIDR: translated, Except: []string{translatedLinkLocal}},
	}}
	steps, err := fsm.Steps([]fsm.Body{
		&fsm.UpsertNamespace{Namespace: previewNamespace(c.snap.Namespace(c.Namespace), c.Source, b)},
		&fsm.PutNetworkPolicy{Policy: policy.Policy{Namespace: b.Namespace, Name: "preview", Rules: model.NetworkPolicy{Outbound: outbound}}},
	})
	if err == nil {
		err = h.propose(ctx, &fsm.WriteObjects{Steps: steps})
	}
	ctx = rpc.WithPrincipal(ctx, identity.Deployer(c.snap, c.Source, b.Namespace))
	for _, job := range databasesOf(c.snap, c.Source) {
		var restore func(from, to string) error
		if c.CopyData && job.Meta[apps.MetaDatabase] == postgres {
			restore = func(from, to string) error { return h.CopyVolume(ctx, c.Namespace, from, b.Namespace, to) }
		}
		if err == nil {
			err = h.CopyDatabase(ctx, job, b.Namespace, c.App, restore)
		}
	}
	return err
}

// inherit passes a change of a namespace on to the previews of its apps.
func (h *Handlers) inherit(ctx context.Context) (err error) {
	snap := h.Store.Snapshot()
	for s := range snap.Sources(state.Range{}) {
		parent := snap.Namespace(s.Namespace)
		for _, b := range s.Previews {
			now := snap.Namespace(b.Namespace)
			if parent == nil || repos.OwnerOf(now) != s.Key() || now.Meta[metaRules] == fmt.Sprint(parent.ModifyIndex) {
				continue
			}
			next := previewNamespace(parent, s, &b)
			failure := h.propose(ctx, &fsm.UpsertNamespace{Namespace: next})
			if model.CodeOf(failure) == model.CodeConflict { // a new quota without room for the preview must not hold the rules back
				next.Quota = now.Quota
				failure = h.propose(ctx, &fsm.UpsertNamespace{Namespace: next})
			}
			err = errors.Join(err, failure)
		}
	}
	return err
}

// protectPreviews closes the previews of the apps that ask for a password on all hosts.
func (h *Handlers) protectPreviews(ctx context.Context) (err error) {
	snap := h.Store.Snapshot()
	for s := range snap.Sources(state.Range{}) {
		// The leader acts with its own rights, because the token that connected the repository may be gone.
		author := &repos.Source{App: s.App, Managed: true}
		for _, b := range s.Previews {
			err = errors.Join(err, h.ProtectPreview(rpc.WithPrincipal(ctx, identity.Deployer(snap, author, b.Namespace)), b.Namespace, s.App))
		}
	}
	return err
}

// collect deletes the namespaces of the previews that have ended.
func (h *Handlers) collect(ctx context.Context) (err error) {
	snap := h.Store.Snapshot()
	for ns := range snap.Namespaces(state.Range{}) {
		namespace, app, isPreview := strings.Cut(repos.OwnerOf(ns), "/")
		if !isPreview || lists(snap.Source(namespace, app), ns.Name) {
			continue
		}
		if failure := h.erase(ctx, snap, ns.Name); failure != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", ns.Name, failure))
		}
	}
	return err
}

// erase fails until the namespace's instances have stopped. Its policies stay for as long.
func (h *Handlers) erase(ctx context.Context, snap *state.Snapshot, namespace string) (err error) {
	all := state.Range{Namespace: namespace}
	for job := range snap.JobsIn(namespace) {
		if err == nil {
			err = h.propose(ctx, purge(job, h.Now()))
		}
	}
	if seq.Any(h.Store.Snapshot().Allocs(all), func(a *model.Allocation) bool { return !a.ClientTerminal() }) || err != nil {
		return cmp.Or(err, errors.New("its instances are stopping"))
	}
	for v := range snap.Volumes(all) {
		request := &msg.VolumeDeleteRequest{WriteOptions: msg.WriteOptions{Namespace: namespace}, ID: v.ID, Force: snap.Node(v.NodeID) == nil, Forever: true}
		_, failure := h.DeleteVolume(ctx, request)
		err = cmp.Or(err, failure)
	}
	for v := range snap.Variables(all) {
		if err == nil {
			err = h.propose(ctx, &fsm.DeleteVariable{Namespace: namespace, Path: v.Path, Forever: true})
		}
	}
	for o := range snap.ObjectsIn(namespace) {
		if err == nil {
			err = h.propose(ctx, &fsm.WriteObjects{Delete: []kube.Ref{{Key: o.Key, ModifyIndex: o.ModifyIndex}}})
		}
	}
	for p := range seq.Filter(snap.NetworkPolicies(all), func(p *policy.Policy) bool { return !p.Derived() }) {
		if err == nil {
			err = h.propose(ctx, &fsm.DeleteNetworkPolicy{Namespace: namespace, Name: p.Name})
		}
	}
	if err != nil {
		return err
	}
	return h.propose(ctx, &fsm.DeleteNamespace{Name: namespace, Forever: true})
}
