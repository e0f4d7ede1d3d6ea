package container

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/idrange"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// readUsers reads whether the task has a user namespace.
func (t *taskConfig) readUsers(b *settings.Block) (err error) {
	t.userns, err = footprint.UserNamespace(map[string]any{"userns": b.String("userns"), "userns_mode": b.String("userns_mode")})
	return err
}

// checkImageUser refuses an image whose USER is a number that no user namespace has, so that an update fails before it stops anything.
func checkImageUser(images store, digest string) error {
	img, err := images.Find(digest)
	if err != nil {
		return err
	}
	for id := range strings.SplitSeq(img.Config.User, ":") {
		if n, _ := strconv.Atoi(id); n >= idrange.Size { // a name is resolved at the start
			return fmt.Errorf("the image's USER has the ID %s, and a user namespace has only the IDs up to %d: give the task a lower user", id, idrange.Size-1)
		}
	}
	return nil
}

// mapUsers gives the task a user namespace with the range of its Steppe namespace. It follows the planning of mounts.
func (p *planner) mapUsers() error {
	if !p.t.userns {
		return nil
	}
	// The same check as the servers', now that the values and the network are known.
	conflicts := footprint.UserNamespaceConflicts(footprint.Task{
		Driver: Name, Config: settings.Values(p.c.Msgpack), Network: oci.NetworkMode(p.network()), OnNode: true,
	})
	if p.spec.Config.RootPropagation != 0 {
		conflicts = append(conflicts, "a mount with shared (bidirectional) propagation")
	}
	if len(conflicts) > 0 {
		return fmt.Errorf("a container in a user namespace cannot have %s", strings.Join(conflicts, ", nor "))
	}
	root, err := idrange.Claim(cmp.Or(p.c.Namespace, "default"))
	if err != nil {
		return fmt.Errorf("userns: %w", err)
	}
	p.spec.Users = &entry.Users{Root: root}
	memory := []string{filepath.Join(tasks.TaskDir(p.c), "secrets"), p.groupShm}
	for _, m := range p.t.mounts {
		if m.memoryBytes > 0 {
			memory = append(memory, p.memoryScratch(m))
		}
	}
	for _, dir := range memory {
		if dir != "" && !onSameDevice(dir, p.c.AllocDir) { // secrets/ is on disk for a task that gets no secret
			p.spec.Users.Memory = append(p.spec.Users.Memory, dir)
		}
	}
	return nil
}

func (p *planner) memoryScratch(m mount) string {
	return filepath.Join(p.c.AllocDir, tasks.GroupIPC, "scratch-"+m.source)
}

func onSameDevice(a, b string) bool {
	var first, second unix.Stat_t
	return errors.Join(unix.Stat(a, &first), unix.Stat(b, &second)) == nil && first.Dev == second.Dev
}

// TrialOfUsers is like Trial, for a container in a user namespace.
func TrialOfUsers(dataDir string) error { return trial(dataDir, dataDir, true) }
