package view

import (
	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// Rows is all that an object is made of. Equal Rows give equal objects, for every caller and in every snapshot.
type Rows struct {
	res    *kinds.Resource
	object *kube.Object
	values *model.SealedVariable
}

// RowsOf returns the rows of a ConfigMap, or of an object that has no derived fields. It returns false for all others, and for
// Secrets, whose values nobody should keep decrypted.
func (r *Reader) RowsOf(res *kinds.Resource, name Name) (rows Rows, ok bool) {
	key := res.Key(name.Namespace, name.Name)
	_, derived := sources()[[2]string{res.Group, res.Kind}]
	switch {
	case res.Custom != nil && (derived || res.Custom.Webhook != nil):
		return rows, false
	case res.Group == "" && res.Kind == "ConfigMap":
		rows.values = r.snap.Variable(key.Namespace, key.VariablePath())
	case derived:
		return rows, false
	}
	rows.res, rows.object = res, r.snap.Object(key)
	return rows, rows.object != nil
}

// Bytes returns about how much memory the rows take.
func (r Rows) Bytes() int {
	size := len(r.object.Manifest) + len(r.object.Managers) + len(r.object.Status) + len(r.object.Sealed)
	if r.values != nil {
		size += len(r.values.Data)
		for _, earlier := range r.values.Previous {
			size += len(earlier.Data)
		}
	}
	return size
}
