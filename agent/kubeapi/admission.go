package kubeapi

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	registrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/defaults"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/quota"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// subject is an operation that admission webhooks are asked about. next is nil for a deletion, and current for a creation.
type subject struct {
	res                    *kinds.Resource
	operation, subresource string
	next, current          kinds.Object
}

// byUser reports whether webhooks are asked about the request. Of Steppe's own work, only a cascading deletion waits for one.
func (q *request) byUser() bool { return q.r != nil || q.planned }

// admit returns the object to store: changed by LimitRanges and mutating webhooks, and valid by its kind's rules and the validating webhooks.
func (q *request) admit(next, current kinds.Object) (kinds.Object, error) {
	if current == nil {
		if err := q.res.CheckNew(next); err != nil {
			return nil, err
		}
	}
	s, err := q.mutated(next, current)
	if err != nil {
		return nil, err
	}
	warnings, err := q.res.Prepare(s.next, q.withTypeOf(s.next, current), q.subresource)
	if err != nil {
		return nil, err
	}
	q.warnings = append(q.warnings, warnings...)
	if err := q.checkPolicy(s.next, current); err != nil {
		return nil, err
	}
	return s.next, q.validate(s)
}

// mutated returns a write of the request's object, as LimitRanges and mutating webhooks have changed it.
func (q *request) mutated(next, current kinds.Object) (subject, error) {
	s := subject{q.res, "UPDATE", q.subresource, next, current}
	if current == nil {
		s.operation = "CREATE"
	}
	if err := q.mutate(&s); err != nil {
		return s, err
	}
	return s, q.admitTemplate(s)
}

// admitTemplate admits a workload's new template as the pod that it describes, and writes any changes into it. Nobody is asked
// when the pods start, so a broken webhook cannot keep them from being replaced.
func (q *request) admitTemplate(s subject) error {
	template := kinds.PodTemplate(s.next)
	if template == nil || s.subresource != "" {
		return nil
	}
	injected := ""
	if q.r != nil {
		injected = s.next.GetAnnotations()[view.InjectedAnnotation] // from withInjected, or from an export by an older release
	}
	if injected == "" && !q.hasAdmission() {
		return nil
	}
	if s.current != nil && equality.Semantic.DeepEqual(kinds.PodTemplate(s.res.Effective(s.next)), kinds.PodTemplate(s.current)) {
		q.noteInjected(s.next, injected)
		return nil
	}
	pods := kinds.Lookup("", "Pod")
	pod := pods.New().(*corev1.Pod)
	pod.ObjectMeta = metav1.ObjectMeta{GenerateName: q.name + "-", Namespace: q.namespace, Labels: template.Labels, Annotations: template.Annotations}
	pod.Spec = template.Spec
	clean := withoutInjected(pod, injected)
	created := subject{res: pods, operation: "CREATE", next: clean.DeepCopy()}
	if err := q.mutate(&created); err != nil {
		return err
	}
	result := pods.Effective(created.next)
	q.noteInjected(s.next, webhook.Changes(jsontree.Of(pods.Effective(clean)), jsontree.Of(result)))
	if !equality.Semantic.DeepEqual(pods.Effective(pod), result) {
		pod = created.next.(*corev1.Pod)
		template.Labels, template.Annotations, template.Spec = pod.Labels, pod.Annotations, pod.Spec
	}
	return q.validate(created)
}

// withInjected returns the request's object as it is stored: a workload with the changes of webhooks, which clients do not see. If
// next leaves the template as it was shown, it gets these too. next and current may be nil.
func (q *request) withInjected(next, current kinds.Object) kinds.Object {
	row := q.snap.Object(q.key())
	if row == nil || kinds.PodTemplate(current) == nil || !bytes.Contains(row.Manifest, []byte(view.InjectedAnnotation)) {
		return current
	}
	stored, err := q.res.Show(row)
	if err != nil || stored.GetAnnotations()[view.InjectedAnnotation] == "" {
		return current
	}
	inject := func(o kinds.Object) kinds.Object {
		*kinds.PodTemplate(o) = *kinds.PodTemplate(stored).DeepCopy()
		o.SetAnnotations(labels.Merge(o.GetAnnotations(), labels.Set{view.InjectedAnnotation: stored.GetAnnotations()[view.InjectedAnnotation]}))
		return o
	}
	if kinds.PodTemplate(next) != nil {
		// Undoing a change may leave a field without its default.
		same := equality.Semantic.DeepEqual(kinds.PodTemplate(q.res.Effective(next)), kinds.PodTemplate(q.res.Effective(current)))
		if same || q.subresource == "status" {
			inject(next)
		}
	}
	return inject(kinds.Copy(current))
}

// withoutInjected returns a copy of a pod without the earlier changes of webhooks, which do not expect to see their own output.
func withoutInjected(pod *corev1.Pod, injected string) *corev1.Pod {
	clean := new(corev1.Pod)
	if injected == "" || jsontree.Into(webhook.Undo(jsontree.Of(kinds.Lookup("", "Pod").Effective(pod)), injected), clean) != nil {
		return pod.DeepCopy()
	}
	clean.TypeMeta = pod.TypeMeta
	defaults.Strip(clean)
	return clean
}

// noteInjected sets or removes a workload's view.InjectedAnnotation. A plan's objects cannot be changed.
func (q *request) noteInjected(workload kinds.Object, changes string) {
	if q.r == nil {
		return
	}
	annotations := labels.Merge(workload.GetAnnotations(), labels.Set{view.InjectedAnnotation: changes})
	if changes == "" {
		delete(annotations, view.InjectedAnnotation)
	}
	workload.SetAnnotations(annotations)
}

func (q *request) applyLimitRanges(pod *corev1.Pod) {
	for _, item := range q.limitRanges() {
		quota.Default(&pod.Spec, item)
	}
}

// hasAdmission reports whether the request may meet a webhook, a policy or a LimitRange.
func (q *request) hasAdmission() bool {
	return len(q.webhooks(webhook.Mutating))+len(q.webhooks(webhook.Validating))+len(q.bindings())+len(q.limitRanges()) > 0
}

func (q *request) mutate(s *subject) error {
	if pod, ok := s.next.(*corev1.Pod); ok && s.current == nil {
		q.applyLimitRanges(pod)
	}
	// A webhook can ask to be called once more if a later one has changed the object.
	hooks := q.webhooks(webhook.Mutating)
	seen := make([]kinds.Object, len(hooks))
	for _, again := range []bool{false, true} {
		for i := range hooks {
			if again && (seen[i] == s.next || optional.Value(hooks[i].ReinvocationPolicy) != registrationv1.IfNeededReinvocationPolicy) {
				continue
			}
			if err := q.consult(&hooks[i], s); err != nil {
				return err
			}
			seen[i] = s.next
		}
	}
	return nil
}

func (q *request) validate(s subject) error {
	if s.res.Role == kinds.Converted {
		for _, item := range q.limitRanges() {
			if err := quota.Within(s.next, item); err != nil && quota.Within(s.current, item) == nil {
				return apierrors.NewForbidden(q.res.GroupResource(), q.name, err)
			}
		}
	}
	if err := q.enforcePolicies(s); err != nil {
		return err
	}
	for _, h := range q.webhooks(webhook.Validating) {
		if err := q.consult(&h, new(s)); err != nil { // a copy, because these cannot change the object
			return err
		}
	}
	return nil
}

// admitAction asks the webhooks about something other than writing the request's object: deleting, evicting, scaling or entering it.
func (q *request) admitAction(operation string, body, current kinds.Object) error {
	s := subject{q.res, operation, q.subresource, body, current}
	if err := q.mutate(&s); err != nil {
		return err
	}
	return q.validate(s)
}

func (q *request) admitDeletion(current kinds.Object) error {
	return q.admitAction("DELETE", nil, current)
}

// admitConnection asks the webhooks about exec, attach, portforward and proxy.
func (q *request) admitConnection() error {
	kind := map[string]string{"exec": "Exec", "attach": "Attach", "portforward": "PortForward", "proxy": "Proxy"}[q.subresource]
	if kind == "" {
		return nil
	}
	return q.admitAction("CONNECT", &unstructured.Unstructured{Object: jsontree.Map{
		"apiVersion": "v1", "kind": q.res.Kind + kind + "Options", "container": q.param("container"), "command": q.r.URL.Query()["command"],
		"stdin": q.flag("stdin"), "stdout": q.flag("stdout"), "stderr": q.flag("stderr"), "tty": q.flag("tty"),
	}}, nil)
}

// webhooks returns the mutating or the validating webhooks in the order of their calls. None is asked about their own
// configurations, so a broken one can always be removed.
func (q *request) webhooks(kind string) []webhook.Hook {
	if !q.byUser() && q.controller == "" || q.res.Group == webhook.Group {
		return nil
	}
	cache := &q.validating
	if kind == webhook.Mutating {
		cache = &q.mutating
	}
	return cache.of(q.snap.ObjectsOfKind(webhook.Group, kind, ""), func(row *kube.Object) []webhook.Hook {
		hooks, _ := webhook.Read(row.Manifest) // it was validated
		return hooks
	})
}

// reviewOf returns the question for a webhook without its objects, and the version in which the webhook wants them. That is nil
// if its rules or selectors leave the subject out.
func (q *request) reviewOf(h *webhook.Hook, s *subject) (webhook.Request, *kinds.Resource) {
	resourceOf := func(res *kinds.Resource) metav1.GroupVersionResource {
		return metav1.GroupVersionResource{Group: res.Group, Version: res.Version, Resource: res.Plural}
	}
	object := cmp.Or(s.next, s.current)
	r := webhook.Request{
		RequestKind: metav1.GroupVersionKind(object.GetObjectKind().GroupVersionKind()), RequestResource: resourceOf(s.res),
		SubResource: s.subresource, RequestSubResource: s.subresource, Namespace: q.namespace, Operation: s.operation, DryRun: q.dryRun,
	}
	if s.res == q.res {
		r.Name = q.name
	}
	r.Options = q.optionsOf(s.operation)
	res := seq.Find(slices.Values(s.res.Versions()), func(res *kinds.Resource) bool {
		r.Resource = resourceOf(res)
		return h.Covers(&r)
	})
	selected := func(o kinds.Object) bool { return o != nil && webhook.Selects(h.ObjectSelector, o.GetLabels()) }
	if res == nil || !selected(s.next) && !selected(s.current) {
		return r, nil
	}
	meta, name := optional.Value(q.snap.Namespace(q.namespace)).Meta, q.namespace
	if q.is("Namespace") {
		meta, name = object.GetLabels(), q.name
	}
	if name != "" && !webhook.Selects(h.NamespaceSelector, labels.Merge(meta, labels.Set{corev1.LabelMetadataName: name})) {
		return r, nil
	}
	return r, res
}

// optionsOf returns the CreateOptions, UpdateOptions or DeleteOptions of an operation, and nil for CONNECT.
func (q *request) optionsOf(operation string) any {
	kind := map[string]string{"CREATE": "Create", "UPDATE": "Update", "DELETE": "Delete"}[operation]
	if kind == "" {
		return nil
	}
	options := jsontree.Map{}
	if operation == "DELETE" {
		options = jsontree.At(jsontree.Clone(optional.Value(q.deletion)))
	} else if q.r != nil && q.param("fieldManager") != "" {
		options["fieldManager"] = q.param("fieldManager")
	}
	if q.dryRun {
		options["dryRun"] = []string{metav1.DryRunAll}
	}
	options["apiVersion"], options["kind"] = "meta.k8s.io/v1", kind+"Options"
	return options
}

// addObjects completes a result of reviewOf, and returns the new object in it. That is nil if there is none to patch.
func (q *request) addObjects(r *webhook.Request, res *kinds.Resource, s *subject) (next kinds.Object, err error) {
	r.Kind, r.UserInfo, r.Object, r.OldObject = r.RequestKind, q.user(), s.next, s.current
	if r.RequestKind.Kind != res.Kind { // it is the body of a subresource
		return nil, nil
	}
	r.Kind.Version = res.Version
	if r.OldObject, err = q.inVersion(res, s.current); err != nil || s.next == nil {
		return nil, err
	}
	next, err = q.inVersion(res, s.res.Effective(s.next))
	r.Object = next
	return next, err
}

// consult asks a webhook if it is responsible, and applies its patch to the subject.
func (q *request) consult(h *webhook.Hook, s *subject) error {
	r, res := q.reviewOf(h, s)
	if res == nil {
		return nil
	}
	next, err := q.addObjects(&r, res, s)
	if err != nil {
		return err
	}
	patch, err := q.callAdmission(h, r)
	if err != nil || len(patch) == 0 || next == nil {
		return err
	}
	patched, _, err := res.Patch(next, types.JSONPatchType, patch)
	if err == nil && (patched.GetName() != next.GetName() || patched.GetNamespace() != next.GetNamespace()) {
		err = errors.New("it changes the name or the namespace")
	}
	if err != nil {
		return apierrors.NewInternalError(fmt.Errorf("the patch of the webhook %q cannot be applied: %v", h.Name, err))
	}
	if s.current == nil && res.Role == kinds.Converted {
		defaults.Strip(patched)
	}
	s.next, err = q.inVersion(s.res, patched)
	return err
}

// callAdmission returns a webhook's patch, or errStale if the object has changed during the call.
func (q *request) callAdmission(h *webhook.Hook, r webhook.Request) ([]byte, error) {
	var verdict webhook.Verdict
	err := q.outside(func() (err error) {
		verdict, err = q.hooks.Admit(q.ctx, h, r)
		return err
	})
	q.warnings = append(q.warnings, verdict.Warnings[:min(len(verdict.Warnings), maxWarnings)]...)
	if err != nil || len(q.holds) == 0 {
		return verdict.Patch, err
	}
	before := q.writtenAt()
	q.snap = q.cfg.Store.Snapshot()
	if q.writtenAt() != before {
		return nil, errStale
	}
	return verdict.Patch, nil
}
