//go:build linux

package cluster

import (
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/durable"
)

const sharedHeader = "# The settings that steppe init -with gave the cluster. The next steppe join replaces this file; any other file here overrides it.\n"

// takeShared checks the cluster's settings, which write then stores. A member that has done without them stays as it is.
func (c *joinCmd) takeShared(o *base.IO, settings string) error {
	path := filepath.Join(c.configDir, config.SharedFile)
	isMember := c.before != nil && c.before.Key() != ""
	if settings == "" || !c.takesShared || isMember && !durable.Exists(path) {
		return nil
	}
	c.shared = []byte(sharedHeader + settings)
	if err := c.check(); err != nil {
		return refuse("the cluster's settings do not work on this machine: %w\nOverride them with -with FILE, or do without: -cluster-settings=false", err)
	}
	o.Say("This machine gets the settings that steppe init -with gave, in %s.", path)
	return nil
}

// mentionShared tells the founder of a cluster which settings further machines get.
func (m *machine) mentionShared(o *base.IO) {
	cfg := config.Default()
	if m.with == "" || config.Load([]string{m.configDir}, cfg) != nil {
		return
	}
	except := ""
	if _, left, _ := cfg.Shared(true); len(left) > 0 {
		except = ", except " + strings.Join(left, ", ")
	}
	o.Say("Machines that join get the settings in %s%s.", filepath.Join(m.configDir, m.withName()), except)
}
