// Package gateway makes the ingress a controller of Gateway API. The leader derives routes from the HTTPRoutes and GRPCRoutes that
// attach to Gateways of Steppe's classes, and writes the statuses of all these objects.
//
// Contract and invariants:
//
//   - Nothing is served unless the Gateway's class is Steppe's, or the ingress's settings list it.
//   - A host belongs to the namespace of its route, under the same rules as the hosts of jobs.
//   - A rule that cannot be served as written answers with an error, so that no broader rule gets its requests. The status says why.
//   - Nothing is read or kept while Gateway API's definitions are not installed.
package gateway

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	ownClass       = "steppe"
	controllerName = "steppe.io/ingress"
)

// Config holds the dependencies of the task.
type Config struct {
	Writer proposal.Writer
	// Open decrypts the variable of a Secret.
	Open func(context.Context, *model.SealedVariable) (*model.Variable, error)
	Now  func() time.Time
}

// keeper is what the task remembers during a term.
type keeper struct {
	Config
	// clean is set while the state is known to have no route of Gateway API.
	clean bool
	// settled identifies the state after which the last pass had nothing left to do.
	settled version
	// secrets has the Secrets that the last pass has looked for, with what is wrong with them.
	secrets map[kube.Key]secret
}

type secret struct {
	sealed  *model.SealedVariable
	problem error
}

// version changes with everything that a pass reads. It lets the writes of other objects pass at little cost.
type version struct{ count, sum uint64 }

// LeaderTask returns the task for one term.
func LeaderTask(cfg Config) loop.Task {
	k := &keeper{Config: cfg}
	return loop.Task{
		Run: k.run,
		Tables: []state.Table{
			state.TableObjects, state.TableVariables, state.TableRoutes, state.TableIngressSettings, state.TableNamespaces, state.TableNodes,
		},
		MaxBackoff: 10 * time.Second,
		Failure:    "the routes or statuses of Gateway API cannot be written",
	}
}

func (k *keeper) run(ctx context.Context) (err error) {
	snap := k.Writer.Store.Snapshot()
	installed := snap.Object(kube.GatewayDefinition(gatewayKind)) != nil || snap.Object(kube.GatewayDefinition(classKind)) != nil
	if k.clean && !installed || k.versionOf(snap) == k.settled {
		return nil
	}
	defer func() { // users write these manifests, and each new leader would meet the same one
		if cause := recover(); cause != nil {
			err = fmt.Errorf("internal error: %v", cause)
		}
	}()
	p := k.read(ctx, snap)
	commands := p.routeCommands()
	k.clean = !installed && len(commands) == 0
	failures := []error{p.failure}
	for _, c := range commands {
		failures = append(failures, k.propose(ctx, c))
	}
	for _, row := range p.statuses(k.Writer.Store.Snapshot()) {
		failures = append(failures, k.propose(ctx, &fsm.WriteObjects{Put: []kube.Object{row}})) // if it is stale, another pass follows
	}
	if err := errors.Join(failures...); err != nil {
		k.settled = version{}
		return err
	}
	k.settled = k.versionOf(snap)
	return nil
}

func (k *keeper) propose(ctx context.Context, body fsm.Body) error {
	_, err := k.Writer.Propose(ctx, "", body)
	return err
}

func (k *keeper) versionOf(snap *state.Snapshot) version {
	v := version{count: 1}
	add := func(index uint64) { v = version{v.count + 1, v.sum*1099511628211 + index} }
	for _, table := range []state.Table{state.TableRoutes, state.TableIngressSettings, state.TableNamespaces, state.TableNodes, state.TableKubeServices} {
		add(snap.TableIndex(table))
	}
	for _, kind := range []string{classKind, gatewayKind, httpKind, grpcKind, grantKind, tlsPolicyKind} {
		if definition := snap.Object(kube.GatewayDefinition(kind)); definition != nil {
			add(definition.ModifyIndex)
		}
		for row := range snap.ObjectsOfKind(kube.Gateway, kind, "") {
			add(row.ModifyIndex)
		}
	}
	for row := range snap.ObjectsOfKind("", "Service", "") {
		add(row.ModifyIndex)
	}
	for key := range k.secrets {
		if sealed := snap.Variable(key.Namespace, key.VariablePath()); sealed != nil {
			v.sum += sealed.ModifyIndex
		}
	}
	return v
}

// pass is the verdict on all objects of one state.
type pass struct {
	snap     *state.Snapshot
	now      time.Time
	owners   fsm.HostOwners
	classes  map[string]*object[classSpec]
	gateways map[kube.Key]*gateway
	// others are the Gateways of other controllers.
	others   []*kube.Object
	routes   []*route // the oldest first, which get the hosts and the room
	used     map[string]size
	grants   []*object[grantSpec]
	policies []*object[policySpec]
	// checkSecret says why a Secret is not a certificate with its key.
	checkSecret func(kube.Key) error
	// failure is an error that may pass without a change of the state.
	failure error
	// served matches the stored routes. It is made on first use.
	served *routing.Matcher
}

func (k *keeper) read(ctx context.Context, snap *state.Snapshot) *pass {
	p := &pass{
		snap: snap, now: k.Now(), owners: fsm.HostOwnersOf(snap), classes: map[string]*object[classSpec]{}, gateways: map[kube.Key]*gateway{},
		grants: objectsOf[grantSpec](snap, grantKind), policies: objectsOf[policySpec](snap, tlsPolicyKind), used: map[string]size{},
	}
	known := k.secrets
	k.secrets = map[kube.Key]secret{}
	p.checkSecret = func(key kube.Key) error {
		s := secret{snap.Variable(key.Namespace, key.VariablePath()), errors.New("it does not exist")}
		if last := known[key]; s.sealed != nil && last.sealed == s.sealed {
			s = last
		} else if s.sealed != nil {
			v, err := k.Open(ctx, s.sealed)
			if err != nil { // the certificate that is being served stays
				p.failure = err
				return nil
			}
			s.problem = checkPair(v.Items)
		}
		k.secrets[key] = s
		return s.problem
	}
	for _, class := range objectsOf[classSpec](snap, classKind) {
		p.classes[class.row.Key.Name] = class
	}
	for _, o := range objectsOf[gatewaySpec](snap, gatewayKind) {
		if p.serves(o.Spec.GatewayClassName) {
			p.gateways[o.row.Key] = p.judgeGateway(o)
		} else {
			p.others = append(p.others, o.row)
		}
	}
	routes := slices.Concat(objectsOf[routeSpec](snap, httpKind), objectsOf[routeSpec](snap, grpcKind))
	slices.SortStableFunc(routes, func(a, b *object[routeSpec]) int { return cmp.Compare(a.row.CreateIndex, b.row.CreateIndex) })
	for _, o := range routes {
		if !o.row.Converted() {
			p.routes = append(p.routes, p.judgeRoute(o))
		}
	}
	return p
}

func checkPair(items map[string]string) error {
	if _, err := tls.X509KeyPair([]byte(items["tls.crt"]), []byte(items["tls.key"])); err != nil {
		return errors.New("tls.crt and tls.key are not a certificate and its key in PEM format")
	}
	return nil
}

// serves reports whether the Gateways of a class are Steppe's.
func (p *pass) serves(name string) bool {
	if slices.Contains(p.snap.IngressSettings().ServedClasses(), name) {
		return true
	}
	if class := p.classes[name]; class != nil {
		return kube.IsOwnClass(class.Spec.ControllerName) && class.Spec.ParametersRef == nil
	}
	return name == ownClass
}

// routeCommands returns the commands that make the stored routes those of the objects. Removals come first, as they free hosts.
func (p *pass) routeCommands() (commands []*fsm.GatewayRoutes) {
	stored := map[model.NamespacedID][]*routing.Entry{}
	for e := range p.snap.Routes() {
		if e.Gateway != nil {
			id := model.NamespacedID{Namespace: e.Namespace, ID: e.JobID}
			stored[id] = append(stored[id], e.AsWritten())
		}
	}
	for _, r := range p.routes {
		if !slices.EqualFunc(r.entries, stored[r.id()], (*routing.Entry).Equal) {
			commands = append(commands, &fsm.GatewayRoutes{Namespace: r.row.Key.Namespace, ID: r.id().ID, Entries: r.entries})
		}
		delete(stored, r.id())
	}
	removals := seq.Map(proposal.SortedJobs(stored), func(id model.NamespacedID) *fsm.GatewayRoutes {
		return &fsm.GatewayRoutes{Namespace: id.Namespace, ID: id.ID}
	})
	return append(removals, commands...)
}

// objectsOf decodes the objects of a kind, if its definition is installed.
func objectsOf[Spec any](snap *state.Snapshot, kind string) (all []*object[Spec]) {
	if snap.Object(kube.GatewayDefinition(kind)) == nil {
		return nil
	}
	for row := range snap.ObjectsOfKind(kube.Gateway, kind, "") {
		o := &object[Spec]{row: row}
		o.unreadable = json.Unmarshal(row.Manifest, o)
		all = append(all, o)
	}
	return all
}
