package hook

import (
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// directories makes the task's directories and tells the driver where they are.
func directories(_ context.Context, b *Build) error {
	b.Config.AllocDir = b.Dir.Path()
	owner := allocdir.Owner{
		User: b.Env.Replace(b.Task.User), Isolated: Isolated(b.Caps),
		Mounted:   Isolated(b.Caps) && b.Caps.RotatesLogs, // built-in drivers only: third-party ones may not mount as root
		SecretsMB: SecretsMB(b.Task),
	}
	if owner.SecretsMB > 0 {
		owner.Nested = owner.Mounted && b.Caps.Images
		if owner.User == "" && b.Caps.FSIsolation == plugins.FSChroot {
			owner.User = tasks.DefaultUser
		}
	}
	return b.Dir.BuildTask(b.Task.Name, owner)
}

// defaultSecretsMB is the default size limit of the tmpfs for secrets/. A tmpfs uses only as much memory as its
// files.
const defaultSecretsMB = 16

// SecretsMB returns the size of a task's secrets/ in memory. It is 0 for a task that gets no secret, which saves the mount.
func SecretsMB(t *model.Task) int {
	fetches := func(a *model.TaskArtifact) bool {
		return strings.Contains(strings.ToLower(a.RelativeDest), allocdir.Secrets)
	}
	switch {
	case t.Resources != nil && t.Resources.SecretsMB > 0:
		return t.Resources.SecretsMB
	case len(t.Templates) > 0 || len(t.ExposedIdentities()) > 0 || slices.ContainsFunc(t.Artifacts, fetches):
		return defaultSecretsMB
	}
	return 0
}

// Isolated reports whether tasks of the driver have a root file system of their own.
func Isolated(c *plugins.Capabilities) bool {
	return c.FSIsolation == plugins.FSChroot || c.FSIsolation == plugins.FSImage
}
