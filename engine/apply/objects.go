package apply

import (
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert/kubernetes"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// objectIndex reads the cluster's Kubernetes objects, each namespace once.
type objectIndex struct {
	o     *Session
	lists map[string]*api.ObjectList
}

func newObjectIndex(o *Session) *objectIndex {
	return &objectIndex{o: o, lists: map[string]*api.ObjectList{}}
}

// list returns a namespace's Kubernetes objects.
func (x *objectIndex) list(ctx context.Context, namespace string) (*api.ObjectList, error) {
	if list := x.lists[namespace]; list != nil {
		return list, nil
	}
	list, _, err := x.o.Client.Objects().List(ctx, &api.Query{Namespace: namespace})
	if err != nil {
		return nil, err
	}
	x.lists[namespace] = list
	return list, nil
}

// find returns the Kubernetes object that a record describes, or nil. Its namespace must already have been read with list.
func (x *objectIndex) find(namespace, path string) *api.StoredObject {
	list := x.lists[namespace]
	if list == nil {
		return nil
	}
	kind, name, _ := strings.Cut(strings.TrimPrefix(path, kube.Records), "/")
	for i := range list.Objects {
		o := &list.Objects[i]
		if o.Kind == kind && o.Namespace != "" && (o.Name == name || len(path) >= model.MaxVariablePath && kube.RecordPath(kind, o.Name) == path) {
			return o
		}
	}
	return nil
}

// managed reports whether a job belongs to a workload that was written through the Kubernetes API.
func (x *objectIndex) managed(job *model.Job) bool {
	list := x.lists[job.Namespace]
	return list != nil && slices.ContainsFunc(list.Objects, func(o api.StoredObject) bool { return o.Managed && o.Job == job.ID })
}

// bases returns the Basis of each object list that has been read.
func (x *objectIndex) bases() []kube.Basis {
	var bases []kube.Basis
	for _, namespace := range seq.SortedKeys(x.lists) {
		if b := x.lists[namespace].Basis; b != nil {
			bases = append(bases, *b)
		}
	}
	return bases
}

// records returns a listed namespace's objects in the form that the converter takes. The converter expects the
// PersistentVolumes of the whole cluster in the command's namespace.
func (x *objectIndex) records(namespace string) []*model.Variable {
	visible := seq.Select(x.lists[namespace].Objects, func(o api.StoredObject) bool {
		return o.Namespace != "" || namespace == namespaceOf(x.o) && x.find(namespace, kube.RecordPath(o.Kind, o.Name)) == nil
	})
	return seq.Map(visible, func(o api.StoredObject) *model.Variable {
		row := kube.Object{Key: kube.Key{Namespace: namespace, Kind: o.Kind, Name: o.Name}, Manifest: []byte(o.Manifest), Job: o.Job, Memo: o.Memo}
		v := row.Record()
		if o.Waiting != "" {
			v.Items[kubernetes.RecordWaiting] = o.Waiting
		}
		if o.Managed {
			v.Items[kubernetes.RecordManaged] = "true"
		}
		return v
	})
}
