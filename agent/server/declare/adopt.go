package declare

import (
	"context"
	"maps"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/sets"
)

// noteAdopted remembers a Kubernetes object that a set block takes over, by its keys in the lists of files without one.
func (c *change) noteAdopted(key kube.Key) {
	c.adopted = append(c.adopted, key.Namespace+"/"+kube.RecordPath(key.Kind, key.Name))
	if path := key.VariablePath(); path != "" {
		c.adopted = append(c.adopted, key.Namespace+"/"+path)
	}
}

// unlistAdopted takes those objects out of the lists that have had them. Otherwise the old files could prune them, and the new
// ones could not.
func (c *change) unlistAdopted(ctx context.Context) error {
	if len(c.adopted) == 0 {
		return nil
	}
	for stored := range c.base.Variables(state.Range{Prefix: sets.Lists}) {
		namespace, path := stored.Namespace, stored.Path
		isOwn := namespace == c.Set.Namespace && path == sets.Lists+c.Set.Name || c.snapshot().Variable(namespace, path) != stored
		if isOwn || !c.who.MayVariable(namespace, path, acl.Write) || !c.who.MayVariable(namespace, path, acl.Destroy) {
			continue
		}
		list, err := c.variable(ctx, namespace, path)
		if err != nil {
			return err
		}
		if rest := (&sets.Change{Remove: c.adopted}).Apply(list.Items); !maps.Equal(rest, list.Items) {
			if err := c.putVariable(ctx, namespace, path, rest); err != nil {
				return err
			}
		}
	}
	return nil
}
