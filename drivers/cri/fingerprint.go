package cri

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// probePause is the interval at which the runtime is asked for its status.
	probePause = 3 * time.Second
	// restartGrace is how long a runtime may be away before the node takes no more pods.
	restartGrace = 15 * time.Second
)

// offered returns the handlers that tasks may name. A runtime that does not list its own is taken to have the configured ones.
func (d *Driver) offered(f *facts) []string {
	switch {
	case d.allowed == nil:
		return f.handlers
	case len(f.handlers) == 0:
		return d.allowed
	}
	return seq.Select(f.handlers, func(name string) bool { return slices.Contains(d.allowed, name) })
}

// Fingerprint implements plugins.Fingerprinter. It adds the runtime to the container driver's attributes. Its problem is one of
// them too, because the health is that of all containers.
func (d *Driver) Fingerprint(ctx context.Context) (<-chan *plugins.Fingerprint, error) {
	own, err := d.Driver.Fingerprint(ctx)
	if err != nil {
		return nil, err
	}
	out := make(chan *plugins.Fingerprint)
	go func() {
		defer close(out)
		var known *facts // kept while the runtime is away, because system jobs stop on a node that loses their handler
		var answered time.Time
		var sent *plugins.Fingerprint
		for base := <-own; base != nil; {
			f, problem := d.runtime.describe(ctx)
			if problem == nil {
				known, answered = f, time.Now()
			} else if time.Since(answered) < restartGrace {
				problem = nil
			}
			if next := d.withRuntime(*base, known, problem); !reflect.DeepEqual(next, sent) {
				select {
				case out <- next:
					sent = next
				case <-ctx.Done():
					return
				}
			}
			select {
			case base = <-own: // closed when ctx ends
			case <-time.After(probePause):
			}
		}
	}()
	return out, nil
}

func (d *Driver) withRuntime(f plugins.Fingerprint, known *facts, problem error) *plugins.Fingerprint {
	if f.Attributes == nil {
		return &f
	}
	f.Attributes = maps.Clone(f.Attributes)
	f.Attributes[footprint.Attribute(Name)] = f.Attributes[footprint.Attribute(footprint.Container)]
	if known != nil {
		f.Attributes["driver.cri.version"] = plugins.Attribute{String: new(known.name + " " + known.version)}
		f.Attributes[footprint.AttrRuntimes] = plugins.Attribute{String: new(strings.Join(d.offered(known), ","))}
	}
	if problem != nil {
		f.Attributes[footprint.AttrRuntimeProblem] = plugins.Attribute{String: new(problem.Error())}
	}
	return &f
}
