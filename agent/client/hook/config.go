package hook

import (
	"context"
	"fmt"
	"maps"

	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// driverConfig encodes the task's config block.
func driverConfig(_ context.Context, b *Build) error {
	config := b.Task.Config
	if b.MapsUsers {
		if !footprint.HasUserNamespaces(b.Task.Driver) {
			return fmt.Errorf("namespace %q demands user namespaces, which the driver %q does not have", b.Alloc.Namespace, b.Task.Driver)
		}
		config = map[string]any{}
		maps.Copy(config, b.Task.Config)
		config["userns"] = true // a driver that is too old for it refuses it
	}
	if b.Task.Driver == footprint.CRI && b.Caps.Images {
		handler, _ := footprint.Handler(b.Task.Driver, config)
		config = map[string]any{}
		maps.Copy(config, b.Task.Config)
		config["runtime"] = footprint.PodPrefix + handler
	}
	out, err := b.Schema.Decode(config, b.Env.Vars())
	if err != nil {
		return err
	}
	b.Config.Msgpack = out
	return nil
}
