// Package kubernetes converts Kubernetes manifests to job files, variables and network policies.
//
// Contract and invariants:
//
//   - A workload is a job, its pod a group with a network of its own, and a container a task.
//   - Services, routes, autoscalers, budgets and claims become part of the jobs. Selectors and names reach across
//     all sources of one call. With Apply they also reach the objects that a cluster has.
//   - A malformed object is an error. Any other field is mapped or has a note.
//
// Example:
//
//	result, err := kubernetes.Convert([]convert.Source{{Name: "app.yaml", Data: data}}, convert.Options{})
package kubernetes

import (
	"cmp"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// kinds are read in this order, so that an object finds those that it refers to.
var kinds = strings.Fields(`Namespace ServiceAccount ConfigMap Secret PersistentVolume PersistentVolumeClaim
	Deployment StatefulSet DaemonSet ReplicaSet ReplicationController CronJob Job Pod
	HorizontalPodAutoscaler Service PodDisruptionBudget Ingress Gateway HTTPRoute NetworkPolicy`)

// kindGroups has the API groups of the kinds that are not in a group of Kubernetes' core.
var kindGroups = map[string]string{"Ingress": networkingGroup, policyKind: networkingGroup, "Gateway": gatewayGroup, "HTTPRoute": gatewayGroup}

type identity struct{ kind, namespace, name string }

// converter is the state of one conversion.
type converter struct {
	options     convert.Options
	cluster     Cluster // may be nil
	editing     bool    // true when converting an Edit
	pruned      func(namespace, path string) bool
	budget      *budget // nil for none
	parsed      map[*model.Variable]*jsonDocument
	files       []string
	result      convert.Result
	err         error
	failure     convert.Note // the place and text of err
	beyondUs    bool         // err is about a limit of Steppe, and not a mistake
	noted       map[convert.Note]bool
	fields      map[reflect.Type]map[string]reflect.StructField
	documents   []*document
	unknown     []*document // objects of other controllers
	definitions []*document
	foreign     []*document // possible custom resources, set aside until all CRDs are read
	custom      []kube.Custom
	named       map[identity]*document
	stores      map[identity]*store
	services    map[identity]*service
	workloads   []*workload
	jobs        map[identity]bool
	published   map[int]bool // the nodes' ports that Services have taken
	classes     map[string]*storageClass
	// podClasses and ingressClasses are those of the files. The first has RuntimeClasses and PriorityClasses.
	podClasses, ingressClasses []*yaml.Node
	persistent                 []*persistentVolume
	routeSet
}

// document is one object of the input.
type document struct {
	object
	form
	all             *converter
	place           convert.Place
	namespace, name string
	unclaimed       []string // the claims that a workload names, and that do not exist
	claim           *claim   // set only for a PersistentVolumeClaim
	stray           string   // its first unknown field, which often explains a later error
	mistyped        bool     // it has an unknown field
	spent           int      // how much of the conversion's budget this object has used
	templates       int

	earlier   bool                // it was applied earlier, and was read back from the cluster
	age       int                 // higher for older records; 0 for new objects
	job       string              // the job id, for a workload
	exposed   map[string][]int    // exposed ports by image
	secrets   []string            // TLS Secrets that were not in the input, but found as cluster variables
	guard     string              // a refused object that restricted access to this object's routes
	foreign   string              // see kube.MemoForeign
	inPlace   string              // see kube.MemoInPlace
	providers string              // see recordProviders
	backings  map[string]*backing // the CSI and NFS volumes of its claims, by their names

	stillServed bool     // it is an Ingress that Steppe serves, and that is written again without a change
	keptLabels  labels   // if not nil, used in the job instead of the workload's own labels
	awaited     []string // the missing objects, keys or ports that it waits for
	lacking     bool     // some part of the object was refused

	// These fields are set only for an object that was applied earlier.
	stored    []byte // its manifest
	waits     bool   // its job is not written yet (see RecordWaiting)
	isManaged bool   // it was written through the Kubernetes API (see RecordManaged)

	// These fields are set if an input object replaces a managed object, which is one written through the Kubernetes API.
	managed   plainObject // the manifest of the managed object that is replaced
	samePods  bool        // the old and the new manifest describe the same pods
	restarted string      // the time of its last kubectl rollout restart
}

// Convert converts the objects of all sources together.
func Convert(sources []convert.Source, o convert.Options) (*convert.Result, error) {
	c := newConverter(o, nil)
	if err := c.load(sources); err != nil {
		return nil, err
	}
	if err := c.run(); err != nil {
		return nil, err
	}
	return &c.result, nil
}

func newConverter(o convert.Options, cluster Cluster) *converter {
	return &converter{
		cluster: cluster, pruned: func(_, _ string) bool { return false },
		options: o, noted: map[convert.Note]bool{}, fields: map[reflect.Type]map[string]reflect.StructField{}, named: map[identity]*document{},
		stores: map[identity]*store{}, services: map[identity]*service{}, jobs: map[identity]bool{}, published: map[int]bool{}, routeSet: newRouteSet(),
		classes: map[string]*storageClass{}, parsed: map[*model.Variable]*jsonDocument{},
	}
}

func (c *converter) load(sources []convert.Source) error {
	for _, s := range sources {
		c.files = append(c.files, filepath.Clean(s.Name))
	}
	for _, s := range sources {
		roots, err := convert.Documents(s)
		if err != nil {
			return err
		}
		if err := c.open(s, roots); err != nil {
			return err
		}
		for _, root := range roots {
			c.collect(s.Name, root, "")
		}
	}
	c.collectCustom()
	c.findGuards()
	return c.err
}

func (c *converter) run() error {
	slices.SortStableFunc(c.documents, func(a, b *document) int {
		return cmp.Or(slices.Index(kinds, a.Kind)-slices.Index(kinds, b.Kind), b.age-a.age)
	})
	c.documents = slices.DeleteFunc(c.documents, (*document).leftOut)
	for _, d := range c.documents {
		if c.err == nil {
			d.convert()
		}
	}
	if c.err == nil {
		c.noteUnbound()
		c.placeRoutes()
		c.convertPolicies()
	}
	for _, w := range c.workloads {
		if c.err == nil {
			w.write()
		}
	}
	slices.Sort(c.result.Namespaces)
	c.result.Namespaces = slices.Compact(c.result.Namespaces)
	return c.err
}

func nameOf(n *yaml.Node) string {
	return cmp.Or(child(n, "metadata", "name").Value, strings.TrimRight(child(n, "metadata", "generateName").Value, "-."))
}

// collect adds an object, or the items of a list, to the conversion. The items of a typed list such as PodList may omit their kind.
func (c *converter) collect(file string, n *yaml.Node, kind string) {
	n = resolve(n)
	d := &document{all: c, name: nameOf(n)}
	d.node, d.Kind = n, cmp.Or(child(n, "kind").Value, kind)
	d.place = convert.Place{File: file, Line: n.Line, Object: strings.TrimSpace(d.Kind + " " + d.name)}
	group, _, _ := strings.Cut(child(n, "apiVersion").Value, "/")
	r, others := ruleFor(unmappedKinds, d.Kind)
	if d.Kind == policyKind && !c.options.NetworkIs(convert.NetworkOff) {
		r = nil
	}
	switch {
	case n.Kind == yaml.SequenceNode:
		for _, item := range n.Content {
			c.collect(file, item, kind)
		}
	case strings.HasSuffix(d.Kind, "List") && child(n, "items").Kind == yaml.SequenceNode:
		c.collect(file, child(n, "items"), strings.TrimSuffix(d.Kind, "List"))
	case d.Kind == "":
		d.fail(0, "the document has no kind: write one such as kind: Deployment, or check the indentation; a chart needs helm template first")
	case c.options.Defined != nil && d.Kind+"."+group == kube.DefinitionKind:
		c.definitions = append(c.definitions, d)
	case (d.Kind == runtimeClassKind || d.Kind == priorityClassKind) && !slices.Contains(c.podClasses, n):
		c.podClasses = append(c.podClasses, n)
		c.collect(file, n, d.Kind) // it is also stored, or noted
	case d.Kind == "IngressClass" && !slices.Contains(c.ingressClasses, n):
		c.ingressClasses = append(c.ingressClasses, n)
		c.collect(file, n, d.Kind)
	case c.options.Defined != nil && c.mayStore(group, d.Kind, r):
		c.foreign = append(c.foreign, d)
	case d.Kind == "StorageClass":
		d.readClass()
	case d.Kind == "PersistentVolume" && isSharedVolume(n):
		d.read(n, "the object", &d.object)
		d.Metadata.Namespace = "" // Kubernetes ignores it
		d.register()
	case r != nil && d.harmless():
	case r != nil:
		d.note(0, r.verdict, "%s", r.text)
	case strings.Contains(group, ".") && group != kindGroups[d.Kind]:
		d.note(d.line("kind"), refused, "unknown kind %q of %s, which needs its controller: "+
			"apply it to a cluster with its CustomResourceDefinition, or write what it stands for", d.Kind, group)
		c.unknown = append(c.unknown, d)
	case !slices.Contains(kinds, d.Kind):
		d.note(d.line("kind"), refused, "unknown kind %q: %s",
			d.Kind, suggest(d.Kind, slices.Concat(kinds, others), "these are converted: "+strings.Join(kinds, ", ")))
	default:
		d.read(n, "the object", &d.object)
		d.register()
	}
}

var plainName = lazy.Regexp(`^[a-zA-Z0-9][\w.-]*$`)

// checkName rejects a name that is unsafe in paths, labels or templates.
func (d *document) checkName(line int, what, name string) {
	if name == "" {
		d.fail(line, "%s is missing", what)
	} else if !plainName().MatchString(name) {
		d.fail(line, "%s is %q: use only a-z, 0-9, dashes and dots", what, name)
	}
}

func (d *document) register() {
	d.namespace = cmp.Or(d.namespace, d.Metadata.Namespace, d.all.options.Namespace, model.DefaultNamespace)
	if d.Kind == "Namespace" {
		d.namespace = d.name
	}
	d.checkName(d.Metadata.line("name"), "metadata.name", d.name)
	d.checkName(d.Metadata.line("namespace"), "metadata.namespace", d.namespace)
	id := d.sibling(d.Kind, d.name)
	if first := d.all.named[id]; first != nil && d.Kind != "Namespace" { // files often repeat their namespace
		d.fail(0, "%s:%d has a %s of this name already: rename or delete one", first.place.File, first.place.Line, d.Kind)
	}
	d.all.named[id], d.all.documents = d, append(d.all.documents, d)
}

func (d *document) sibling(kind, name string) identity { return identity{kind, d.namespace, name} }

// leftOut reports whether the object is one that kubectl get or helm template prints but that an installation
// would not create.
func (d *document) leftOut() bool {
	if d.all.editing || d.earlier { // a client has explicitly created this object, so keep it
		return false
	}
	for _, owner := range child(d.node, "metadata", "ownerReferences").Content {
		if o := d.all.named[d.sibling(child(owner, "kind").Value, child(owner, "name").Value)]; o != nil && hasWord("Pod ReplicaSet Job", d.Kind) {
			d.note(0, dropped, "%s makes it", o.place.Object)
			return true
		}
	}
	switch hook := d.Metadata.Annotations["helm.sh/hook"]; {
	case hook != "" && !strings.Contains(hook, "install"):
		d.note(0, dropped, "Helm creates it only for %s", hook)
		return true
	case hook != "":
		d.note(d.Metadata.line("annotations"), differs, "helm.sh/hook: it is applied together with the other objects")
	case d.Kind == "Service" && d.name == "kubernetes" && d.Metadata.Labels["component"] == "apiserver":
		d.note(0, dropped, "pods that have a service account's files find the Kubernetes API without it")
		return true
	}
	return false
}

func (d *document) convert() {
	if d.namespace != model.DefaultNamespace {
		d.all.result.Namespaces = append(d.all.result.Namespaces, d.namespace)
	}
	if d.Metadata.Name == "" {
		d.note(d.Metadata.line("generateName"), differs, "generateName: the name is always %q", d.name)
	}
	if d.Kind == "Ingress" {
		d.dropMetadata(metadata{origin: d.Metadata.origin, Labels: d.Metadata.Labels}, true)
	} else if d.Kind == autoscalerKind {
		d.dropMetadata(withoutOlderFields(d.Metadata), true)
	} else if d.Kind == "Namespace" {
		d.dropMetadata(d.Metadata, !d.keepLabels())
	} else if d.Kind != "Pod" {
		d.dropMetadata(d.Metadata, hasWord("ServiceAccount NetworkPolicy ConfigMap Secret PersistentVolumeClaim PodDisruptionBudget Gateway HTTPRoute", d.Kind))
	}
	switch d.Kind {
	case "Namespace":
		d.read(d.Spec, "spec", &namespaceSpec{})
		d.note(0, mapped, "namespace %q", d.name)
	case accountKind:
		d.readAccount()
	case "ConfigMap", "Secret":
		d.readStore()
		d.findRenewer()
	case "PersistentVolumeClaim":
		var spec claimSpec
		d.read(d.Spec, "spec", &spec)
		d.claim = d.readClaim(spec, d.name, false)
	case "PersistentVolume":
		d.readPersistentVolume()
	case "Service":
		d.readService()
	case "PodDisruptionBudget":
		d.readBudget()
	case autoscalerKind:
		d.readAutoscaler()
	case "Ingress":
		d.readIngress()
	case "Gateway":
		d.readGateway()
	case "HTTPRoute":
		d.readHTTPRoute()
	case policyKind: // handled later by convertPolicies, which needs all routes
	default:
		d.readWorkload()
	}
}

func (d *document) dropMetadata(m metadata, labelsToo bool) {
	if len(m.Annotations) > 0 {
		d.note(m.line("annotations"), dropped, "annotations: no controller reads them")
	}
	if len(m.Labels) > 0 && labelsToo {
		d.note(m.line("labels"), dropped, "labels: only those of workloads, pods and Services become part of a job")
	}
}

// matches reports whether a selector matches a pod with these labels. A nil selector matches nothing.
func (d *document) matches(s *selector, has labels) bool {
	d.spend(0)
	if s == nil {
		return false
	}
	for key, want := range s.MatchLabels {
		if value, set := has[key]; !set || value != want {
			return false
		}
	}
	for _, r := range s.MatchExpressions {
		value, found := has[r.Key]
		operator := d.oneOf(r.origin, "operator", r.Operator, "In", "NotIn", "Exists", "DoesNotExist")
		if strings.HasSuffix(operator, "In") {
			found = found && slices.Contains(r.Values, value)
		}
		if found == strings.Contains(operator, "Not") {
			return false
		}
	}
	return true
}

// selected returns the workloads in the namespace whose pods match a selector.
func (d *document) selected(s *selector) (found []*workload, names string) {
	var quoted []string
	for _, w := range d.all.workloads {
		if w.namespace == d.namespace && d.matches(s, w.podLabels()) {
			found, quoted = append(found, w), append(quoted, `"`+w.id+`"`)
		}
	}
	return found, strings.Join(quoted, ", ")
}
