package admit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/traffic/frontdoor"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/routing/tags"
)

func (h *Handlers) ingressSet(ctx context.Context, r *msg.IngressSettingsRequest) (*msg.CASResponse, error) {
	cmd := &fsm.IngressSettings{Settings: r.Settings, CAS: r.CAS}
	cmd.Settings.Canonicalize()
	if err := cmd.Settings.Validate(); err != nil {
		return nil, err
	}
	if who := rpc.PrincipalOf(ctx); cmd.Settings.RegistryHost() != "" && who.Kind == acl.KindAnonymous && who.Management {
		return nil, model.Errorf(model.CodeInvalid, "registry: its passwords are tokens, and this cluster has no access control. "+
			"Turn that on, or push to the address of an agent")
	}
	if err := h.checkClasses(cmd); err != nil {
		return nil, err
	}
	if h.cfg.PrepareIngress != nil {
		if err := h.cfg.PrepareIngress(ctx, &cmd.Settings); err != nil {
			return nil, err
		}
	}
	out, err := h.propose(ctx, r.RequestID, cmd)
	if err != nil {
		return nil, err
	}
	return &msg.CASResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Updated: out.Value.(*fsm.ConfigResult).Updated}, nil
}

// checkClasses refuses a list of classes that would open a LoadBalancer at a port which it could not have if it were written now,
// such as that of the routes.
func (h *Handlers) checkClasses(settings *fsm.IngressSettings) error {
	before := h.cfg.Store.Snapshot()
	if len(settings.Settings.ServedClasses()) == 0 {
		return nil
	}
	cmd, err := fsm.NewCommand(settings)
	if err != nil {
		return err
	}
	fork := h.cfg.Store.Fork(before)
	fsm.NewAt(fork, fork.MaxLevel()).Apply(fsm.Entry{Index: before.Index() + 1, Commands: []fsm.Command{cmd}}) // a refusal is repeated for the proposal
	for s := range fork.Snapshot().PublishedServices() {
		if before.KubeService(s.Namespace, s.Name) == s {
			continue
		}
		if _, err := CheckService(before, fork.Snapshot(), &kube.Object{Key: kube.Key{Namespace: s.Namespace, Kind: "Service", Name: s.Name}}); err != nil {
			return fmt.Errorf("classes: the Service %q in namespace %q cannot be opened: %w", s.Name, s.Namespace, err)
		}
	}
	return nil
}

// checkIngressPorts refuses a job that newly asks for a port on which the ingress serves routes. A job that had the port first
// keeps it, and the ingress on its nodes does not listen there.
func checkIngressPorts(snap *state.Snapshot, job *model.Job) error {
	if !snap.HasRoutes() {
		return nil
	}
	static, everywhere := fixedPorts(job)
	if now := snap.Job(job.Namespace, job.ID); now != nil && !now.Stop {
		had := slices.Concat(fixedPorts(now))
		kept := func(port string) bool { return slices.Contains(had, port) }
		static = slices.DeleteFunc(static, kept)
		everywhere = slices.DeleteFunc(everywhere, kept)
	}
	if len(static)+len(everywhere) == 0 || onlyRoutesOf(snap, job) {
		return nil
	}
	for n := range snap.Nodes(state.Range{}) {
		if n.Status == model.NodeStatusDown {
			continue
		}
		inPool := job.NodePool == model.AllNodePool || job.NodePool == n.NodePool
		for _, port := range []string{n.Attributes[routing.AttrHTTPPort], n.Attributes[routing.AttrHTTPSPort]} {
			if slices.Contains(everywhere, port) || inPool && slices.Contains(static, port) {
				return model.Errorf(model.CodeConflict,
					"port %s serves the cluster's routes: give the service a route block instead "+
						"(steppe run: -domain HOST; Compose: expose in place of ports, and steppe deploy -domain HOST), "+
						"choose another port, or use a node pool whose agents have client { ingress { enabled = false } }", port)
			}
		}
	}
	return nil
}

// fixedPorts returns a job's static ports and node ports, in the form of node attributes.
func fixedPorts(job *model.Job) (static, everywhere []string) {
	for _, port := range fsm.StaticPorts(job) {
		static = append(static, strconv.Itoa(port))
	}
	for _, port := range state.NodePortsOf(job) {
		everywhere = append(everywhere, strconv.Itoa(port))
	}
	return static, everywhere
}

// onlyRoutesOf reports whether registering this version of the job would leave the cluster without ingress routes: all current
// routes belong to the job, and the new version has none.
func onlyRoutesOf(snap *state.Snapshot, job *model.Job) bool {
	for e := range snap.ServedRoutes() {
		if e.Namespace != job.Namespace || e.JobID != job.ID {
			return false
		}
	}
	return len(routing.Blocks(job)) == 0
}

// routeRemarks returns notes about the routes of a job that was just registered, for its submitter.
func routeRemarks(snap *state.Snapshot, job *model.Job) (warnings, notes []string) {
	names := frontdoor.NamesOf(snap)
	for e := range snap.RoutesOfJob(job.Namespace, job.ID) {
		if why := names.Refusal(e.Namespace, e.Host); why != "" {
			warnings = append(warnings, fmt.Sprintf("the cluster keeps no DNS record for %s: %s", e.Host, why))
		}
		if path := e.UsersVariable(); path != "" && e.UsersIndex == 0 {
			warnings = append(warnings, fmt.Sprintf("service %q: basic_auth reads the variable %q, which does not exist: steppe var put %s users=@FILE",
				e.Service, path, path))
		}
		if e.Served() && e.Origin == "" && e.Route.Guarded() && isPublished(snap, job, e) {
			warnings = append(warnings, fmt.Sprintf("service %q: port %q is published, and whoever reaches it there gets past the route's access rules: "+
				"remove it from the ports and give the service the container's port number, or publish it on a private host_network", e.Service, e.Port))
		}
	}
	warnings = slices.Compact(append(warnings, heldPaths(snap, job)...))
	if !tags.Uses(job) {
		return warnings, nil
	}
	entries, differences := tags.Entries(job, snap.Middlewares(job.Namespace))
	if !snap.IngressSettings().Tags {
		if len(entries) > 0 {
			notes = append(notes, "The job has tags for Traefik or Fabio. To have Steppe serve such routes itself, run: steppe ingress set -tags=true")
		}
		return warnings, notes
	}
	for _, e := range entries {
		if !e.Served() {
			warnings = append(warnings, fmt.Sprintf("service %q: %s is not served: %s", e.Service, cmp.Or(e.Origin, "a route"), e.Problem))
		}
	}
	return slices.Compact(warnings), differences
}

// isPublished reports whether a route's port is open to everybody at its node. A task outside of the bridge chooses where it listens.
func isPublished(snap *state.Snapshot, job *model.Job, e *routing.Entry) bool {
	return !repos.IsSealed(snap.Namespace(job.Namespace)) && slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
		port := apps.ListensAt(g, e.Port)
		return apps.Exposes(job, g, port) || apps.Publishes(g, port) && apps.OutsideBridge(g, nil) != nil
	})
}

// heldPaths names the open routes of a job that get no requests, because another job's guarded route still closes their path.
func heldPaths(snap *state.Snapshot, job *model.Job) (warnings []string) {
	if !job.HasRoutes() {
		return nil
	}
	holders := slices.Collect(seq.Filter(snap.GuardedRoutes(job.Namespace), func(e *routing.Entry) bool { return e.Closes() && e.JobID != job.ID }))
	for e := range snap.RoutesOfJob(job.Namespace, job.ID) {
		holder := seq.Find(slices.Values(holders), func(other *routing.Entry) bool { return other.Host == e.Host && other.Collides(e) })
		if holder != nil && !e.Route.Guarded() {
			warnings = append(warnings, fmt.Sprintf("service %q: %s%s answers 503, because %s has a guarded route there that is not served. "+
				"Give this one a guard too, or take the other out of its job", e.Service, e.Host, e.Route.Path, holder.Owner()))
		}
	}
	return warnings
}

// checkLoginPorts refuses a job whose login could be bypassed. Network policies do not count, because they can change without the job.
func checkLoginPorts(snap *state.Snapshot, job *model.Job) error {
	if err := apps.CheckLoginNetworks(job); err != nil {
		return err
	}
	if repos.IsSealed(snap.Namespace(job.Namespace)) {
		return nil
	}
	for _, g := range job.TaskGroups {
		for _, port := range apps.LoginPorts(g) {
			if apps.Exposes(job, g, port) {
				return model.Errorf(model.CodeInvalid, "group %q has a login for port %s, but also publishes that port on its node, where anybody "+
					"gets past the login. A route needs no published port: remove it from the ports, and give the service or the route the "+
					"container's port number. Or publish it at 127.0.0.1, or on a private host_network", g.Name, port)
			}
		}
	}
	return nil
}
