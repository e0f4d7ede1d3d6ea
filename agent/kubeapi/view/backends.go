package view

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/internal/seq"
)

//lint:file-ignore SA1019 Endpoints has all of a Service's addresses in one object.

// Backends returns the ready pods behind a port of a Service, each as the ID of its allocation and a port. Addresses that somebody
// has written are left out, so a Service leads only to pods of its own namespace. port is a name, a number, or "" for the first.
func (r *Reader) Backends(name Name, port string) (addresses []string, err error) {
	o, _ := serviceSource().get(r, kinds.Lookup("", "Service"), name) // reading these kinds cannot fail
	service, ok := o.(*corev1.Service)
	if !ok {
		return nil, fmt.Errorf("service %q not found", name.Name)
	}
	i := slices.IndexFunc(service.Spec.Ports, func(p corev1.ServicePort) bool { return port == "" || port == p.Name || port == fmt.Sprint(p.Port) })
	if i < 0 {
		return nil, fmt.Errorf("service %q has no port %q", name.Name, port)
	}
	o, _ = endpointSource().get(r, kinds.Lookup("", "Endpoints"), name)
	if endpoints, ok := o.(*corev1.Endpoints); ok && len(service.Spec.Selector) > 0 {
		for _, subset := range endpoints.Subsets {
			for _, a := range seq.Select(subset.Addresses, func(a corev1.EndpointAddress) bool { return a.TargetRef != nil }) {
				if address, err := r.PodAddress(Name{name.Namespace, a.TargetRef.Name}, service.Spec.Ports[i].TargetPort.String()); err == nil {
					addresses = append(addresses, address)
				}
			}
		}
	}
	if len(addresses) == 0 {
		return nil, fmt.Errorf("no endpoints available for service %q: it selects no pod that is ready", name.Name)
	}
	return addresses, nil
}

// PodAddress returns the ID of a pod's allocation with a port. port is a name, a number, or "" for the first.
func (r *Reader) PodAddress(name Name, port string) (string, error) {
	pod, a := r.podNamed(name), r.Alloc(name)
	if pod == nil || a == nil {
		return "", fmt.Errorf("no pod %q is running", name.Name)
	}
	for _, c := range pod.Spec.Containers {
		for _, p := range c.Ports {
			if port == "" || port == p.Name {
				port = fmt.Sprint(p.ContainerPort)
			}
		}
	}
	port = cmp.Or(port, "80")
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", fmt.Errorf("pod %q has no port %q", name.Name, port)
	}
	return a.ID + ":" + port, nil
}

// localAPI is the APIService for which people look to see whether a cluster has metrics.
const localAPI = "v1beta1." + kinds.Metrics

func apiServiceSource() source {
	return source{
		tables:  endpointSource().tables,
		get:     (*Reader).apiService,
		derived: func(_ *Reader, _ Query, names *nameSet) { names.add("", localAPI) },
		touched: func(e *entry, names *nameSet) {
			names.addRows(e.after.snap, kinds.Registration, kinds.APIServiceKind, "")
		},
	}
}

func (r *Reader) apiService(res *kinds.Resource, name Name) (kinds.Object, error) {
	stored, err := r.stored(res, name)
	o, found := stored.(*unstructured.Unstructured)
	if !found && (name.Name != localAPI || r.cfg.HidesLocalAPI) {
		return nil, err
	} else if !found {
		o = made(res, name, uidOf(localAPI), 0, 1).(*unstructured.Unstructured)
		o.Object["spec"] = jsontree.Map{"group": kinds.Metrics, "version": "v1beta1"}
	}
	s := kinds.ReadAPIService(jsontree.Encode(o)).Spec.Service
	condition := jsontree.Map{"type": "Available", "status": "True", "reason": "Passed"}
	if _, err := r.Backends(Name{s.Namespace, s.Name}, fmt.Sprint(cmp.Or(s.Port, 443))); err != nil && name.Name != localAPI {
		condition = jsontree.Map{"type": "Available", "status": "False", "reason": "MissingEndpoints", "message": err.Error()}
	}
	o.Object["status"] = jsontree.Map{"conditions": []any{condition}}
	return o, nil
}
