package kubernetes

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// An Edit is converted inside a server, so its memory use is limited by a budget. Files need none: they are converted in a
// separate process with its own limits.
const (
	// maxObjectCost and maxTotalCost bound the approximate bytes generated for one object and for all objects.
	maxObjectCost = 8 << 20
	maxTotalCost  = 32 << 20
	// maxTemplates aborts a conversion early if it has so many templates that admission would refuse the job anyway.
	maxTemplates = 4000
	// itemCost is the approximate overhead in bytes of a small structure, in addition to its text.
	itemCost = 64
	// maxInputValues and maxInputBytes bound the JSON of the objects that are converted together.
	maxInputValues = 300_000
	maxInputBytes  = 32 << 20
)

// budget tracks the resources that one conversion has used.
type budget struct {
	ctx   context.Context
	spent int
}

// overBudget is the panic with which spend leaves the converter's nested loops.
type overBudget struct{}

// spend counts memory that an object's conversion needs. It ends a conversion that is too large, or whose context has ended.
func (d *document) spend(cost int) {
	b := d.all.budget
	if b == nil {
		return
	}
	d.spent += cost
	b.spent += cost
	switch {
	case d.templates > maxTemplates:
		d.giveUp(0, "it expands to more than %d mounted files, far more than a pod may have: mount fewer keys, or in fewer containers", maxTemplates)
	case d.spent > maxObjectCost:
		d.giveUp(0, "it expands to more than %d MiB: use fewer containers, mounted keys, variables or ports", maxObjectCost>>20)
	case b.spent > maxTotalCost:
		d.giveUp(0, "the namespace's objects expand to more than %d MiB: delete some, or use more namespaces", maxTotalCost>>20)
	case b.ctx.Err() != nil:
		d.giveUp(0, "the namespace's objects take too long to convert: delete some, or use more namespaces")
	default:
		return
	}
	panic(overBudget{})
}

// runWithin is like run, but enforces a budget.
func (c *converter) runWithin(ctx context.Context) (err error) {
	c.budget = &budget{ctx: ctx}
	defer func() {
		c.budget = nil
		if cause := recover(); cause != nil && cause != (overBudget{}) {
			panic(cause)
		}
		err = c.err
	}()
	return c.run()
}

// measure refuses an edit whose objects are too large to be read.
func (e *Edit) measure() []FieldNote {
	size, values := len(e.Manifest), model.CountJSON(e.Manifest).Values
	for _, v := range e.Records {
		if v.Path != kube.RecordPath(e.Kind, e.Name) {
			size += len(v.Items[kube.RecordManifest])
			values += model.CountJSON([]byte(v.Items[kube.RecordManifest])).Values
		}
	}
	if size <= maxInputBytes && values <= maxInputValues {
		return nil
	}
	return []FieldNote{{Text: fmt.Sprintf(
		"the namespace's workloads and the objects that go with them have %d values in %d MiB, and the limits are %d and %d MiB: "+
			"delete some, or use more namespaces", values, size>>20, maxInputValues, maxInputBytes>>20)}}
}

// readStored parses the manifest of a stored object. The result is cached, because an Edit converts the objects twice: before
// and after the change.
func (c *converter) readStored(v *model.Variable, manifest []byte) (_ *jsonDocument, err error) {
	if c.parsed[v] == nil {
		c.parsed[v], err = readJSON(manifest)
	}
	return c.parsed[v], err
}
