// Command shell is an example of a task driver. It runs a script with /bin/sh, as the agent's user and without any
// isolation. Its tasks cannot be recovered once its process has ended.
package main

import (
	"context"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/serve"
)

func main() { serve.Driver(newDriver()) }

func newDriver() plugins.Driver { return &driver{tasks: map[string]*task{}} }

// PluginInfo returns the plugin's name, which tasks specify as their driver.
func (*driver) PluginInfo(context.Context) (*plugins.Info, error) {
	return &plugins.Info{Type: plugins.TypeDriver, Name: "shell", Version: "0.1.0", APIVersions: []string{plugins.APIVersion}}, nil
}

// ConfigSchema returns nil, because the agent's configuration has no settings for this driver.
func (*driver) ConfigSchema(context.Context) (*plugins.Spec, error) { return nil, nil }

// SetConfig does nothing, because this driver has no settings.
func (*driver) SetConfig(context.Context, *plugins.Config) error { return nil }

// Capabilities reports that the driver supports no optional features, such as exec or signals.
func (*driver) Capabilities(context.Context) (*plugins.Capabilities, error) {
	return &plugins.Capabilities{NetModes: []plugins.NetMode{plugins.NetHost}, NoMounts: true}, nil
}

// TaskConfigSchema describes the config block of a task.
func (*driver) TaskConfigSchema(context.Context) (*plugins.Spec, error) {
	return &plugins.Spec{Object: map[string]*plugins.Spec{"script": plugins.Attr("script", "string", true)}}, nil
}

// Fingerprint decides whether the node offers the driver.
func (*driver) Fingerprint(ctx context.Context) (<-chan *plugins.Fingerprint, error) {
	out := make(chan *plugins.Fingerprint, 1)
	out <- &plugins.Fingerprint{Health: plugins.Healthy, Description: "Healthy"}
	context.AfterFunc(ctx, func() { close(out) })
	return out, nil
}
