package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// config is the agent's plugin block.
type config struct {
	dataDir          string
	allocDir         string // set by the agent; holds the writable layers of containers
	privileged       bool   // allow_privileged
	volumes          bool   // volumes { enabled }
	hostNetworkAdmin bool   // allow_host_network_admin
	allowDevices     []string
	allowCaps        []string
	pidsLimit        int64
	noLogs           bool
	pullTimeout      time.Duration // image_pull_timeout; 0 = none
	activityTimeout  time.Duration // pull_activity_timeout; 0 = none

	authFile, authHelper string
	registries           map[string]image.Registry
	shareLayers          bool
	collect              bool // gc { image }
	unusedFor            time.Duration
}

// defaultCaps are Docker's default capabilities.
var defaultCaps = append([]string{"net_raw"}, oci.DefaultCaps...)

// defaultDir is the default directory of the image store.
const defaultDir = "/var/lib/steppe/images"

// defaultUnusedFor is how long an unused image is kept, since the next version of a job may share its layers.
const defaultUnusedFor = 72 * time.Hour

func defaults() config {
	return config{dataDir: defaultDir, allowCaps: defaultCaps, shareLayers: true, collect: true, unusedFor: defaultUnusedFor}
}

// noEffect lists the settings for Docker's daemon, with their types. They are accepted but have no effect, because
// this driver uses no daemon.
var noEffect = map[string]string{
	"infra_image": "string", "infra_image_pull_timeout": "string", "nvidia_runtime": "string",
	"container_exists_attempts": "number", "extra_labels": "list(string)", "allow_runtimes": "list(string)",
	"socket_path": "string",
}

func attrs(types map[string]string) map[string]*plugins.Spec {
	out := map[string]*plugins.Spec{}
	for name, typ := range types {
		out[name] = plugins.Attr(name, typ, false)
	}
	return out
}

func block(name string, nested map[string]*plugins.Spec) *plugins.Spec {
	return &plugins.Spec{Block: &plugins.BlockSpec{Name: name, Nested: &plugins.Spec{Object: nested}}}
}

func blocks(name string, nested map[string]*plugins.Spec) *plugins.Spec {
	return &plugins.Spec{BlockList: &plugins.BlockSpec{Name: name, Nested: &plugins.Spec{Object: nested}}}
}

// ConfigSchema implements plugins.Base.
func (d *Driver) ConfigSchema(context.Context) (*plugins.Spec, error) {
	all := attrs(noEffect)
	for name, typ := range map[string]string{
		"data_dir": "string", "alloc_dir": "string", "allow_privileged": "bool", "allow_caps": "list(string)", "pids_limit": "number",
		"image_pull_timeout": "string", "pull_activity_timeout": "string", "disable_log_collection": "bool", "endpoint": "string",
		"allow_devices": "list(string)", "allow_host_network_admin": "bool", "share_layers": "bool",
	} {
		all[name] = plugins.Attr(name, typ, false)
	}
	all["volumes"] = block("volumes", attrs(map[string]string{"enabled": "bool", "selinuxlabel": "string"}))
	all["auth"] = block("auth", attrs(map[string]string{"config": "string", "helper": "string"}))
	all["tls"] = block("tls", attrs(map[string]string{"cert": "string", "key": "string", "ca": "string"}))
	all["logging"] = block("logging", attrs(map[string]string{"type": "string", "config": "map(string)"}))
	gc := attrs(map[string]string{"image": "bool", "image_delay": "string", "container": "bool"})
	gc["dangling_containers"] = block("dangling_containers", attrs(map[string]string{
		"enabled": "bool", "dry_run": "bool", "period": "string", "creation_grace": "string",
	}))
	all["gc"] = block("gc", gc)
	all["registry"] = &plugins.Spec{BlockMap: &plugins.BlockSpec{
		Name: "registry", Labels: []string{"host"},
		Nested: &plugins.Spec{Object: attrs(map[string]string{"mirrors": "list(string)", "insecure": "bool", "ca_file": "string"})},
	}}
	return &plugins.Spec{Object: all}, nil
}

func parseConfig(msgpack []byte) (config, error) {
	b := settings.Parse(msgpack)
	c := defaults()
	var errs []error
	if dir := b.String("data_dir"); dir != "" {
		c.dataDir = dir
	}
	if !filepath.IsAbs(c.dataDir) {
		errs = append(errs, fmt.Errorf("data_dir %q must be an absolute path", c.dataDir))
	}
	c.allocDir = cmp.Or(b.String("alloc_dir"), c.dataDir)
	c.privileged = b.Bool("allow_privileged")
	c.pidsLimit = b.Int("pids_limit")
	c.noLogs = b.Bool("disable_log_collection")
	c.hostNetworkAdmin = b.Bool("allow_host_network_admin")
	c.allowDevices = b.Strings("allow_devices")
	errs = append(errs, checkDevicePatterns(c.allowDevices))
	if e := b.String("endpoint"); e != "" && !strings.HasPrefix(e, "unix:") {
		errs = append(errs, fmt.Errorf("endpoint %q: containers run on this machine, without a daemon; run an agent on the other one", e))
	}
	c.pullTimeout, c.activityTimeout = b.Duration("image_pull_timeout"), b.Duration("pull_activity_timeout")
	if allow := b.Strings("allow_caps"); allow != nil {
		var err error
		c.allowCaps, err = oci.ParseCaps(allow)
		errs = append(errs, err)
	}
	if v := b.Block("volumes"); v != nil {
		c.volumes = v.Bool("enabled")
		if v.Set("selinuxlabel") {
			slog.Warn("volumes.selinuxlabel has no effect: " + noLabels)
		}
	}
	if a := b.Block("auth"); a != nil {
		c.authFile, c.authHelper = a.String("config"), a.String("helper")
	}
	if share, set := b.Maybe("share_layers"); set {
		c.shareLayers = share
	}
	if g := b.Block("gc"); g != nil {
		parseCollector(g, &c)
	}
	for host, r := range b.Labelled("registry") {
		seq.Put(&c.registries, host, image.Registry{Mirrors: r.Strings("mirrors"), Insecure: r.Bool("insecure"), CAFile: r.String("ca_file")})
	}
	for _, name := range append(seq.SortedKeys(noEffect), "tls", "logging") {
		if b.Set(name) {
			slog.Warn("a setting for Docker's daemon has no effect, because containers run without one", "setting", name)
		}
	}
	return c, errors.Join(append(errs, b.Err())...)
}

// parseCollector reads the gc block. Containers are removed with their tasks, so only the image settings matter.
// Unset keys keep their defaults.
func parseCollector(g *settings.Block, c *config) {
	if image, set := g.Maybe("image"); set {
		c.collect = image
	}
	if delay := g.Duration("image_delay"); delay > 0 {
		c.unusedFor = delay
	}
	g.Set("container")
	g.Set("dangling_containers")
}
