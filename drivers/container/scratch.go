package container

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/shim/settings"
)

// parseScratch reads a scratch block.
func parseScratch(b *settings.Block) (m mount, err error) {
	m = mount{
		kind: kindScratch, source: b.String("name"), path: filepath.Clean(b.String("path")), target: b.String("destination"),
		flags: readOnlyFlag(b.Bool("read_only")),
	}
	m.memoryBytes, err = parseSize(b.Text("memory"))
	switch {
	case err != nil:
		return m, fmt.Errorf("scratch %s: memory: %w", m.source, err)
	case strings.Trim(m.source, ".") == "" || strings.Contains(m.source, "/") || m.target == "":
		return m, fmt.Errorf("scratch %s: it needs a name without a slash, and a destination", m.source)
	case !filepath.IsLocal(m.path):
		return m, fmt.Errorf("scratch %s: the path must be relative, and stay inside the directory", m.source)
	}
	return m, m.check()
}

// scratch mounts a directory that the group's tasks share, and that lasts as long as their allocation.
func (p *planner) scratch(m mount) (*configs.Mount, error) {
	top := entry.Source{Base: filepath.Join(p.c.AllocDir, "alloc"), Path: filepath.Join("data", m.source)}
	if m.memoryBytes > 0 {
		top = entry.Source{Base: p.memoryScratch(m), Path: "."}
		makingIPC.Lock()
		defer makingIPC.Unlock()
		err := os.MkdirAll(top.Base, 0o700)
		if err == nil {
			err = mountMemory(top.Base, m.memoryBytes, unix.MS_NOSUID|unix.MS_NODEV, "777")
		}
		if err != nil {
			return nil, fmt.Errorf("scratch %s: %w", m.source, err)
		}
	}
	part := entry.Source{Base: top.Base, Path: filepath.Join(top.Path, m.path)}
	p.spec.Image.GroupOwned = append(p.spec.Image.GroupOwned, top, part)
	m.make = true
	return p.bindOwn(m, part)
}

// fsGroup has the launcher give the task's writable volumes to its fs_group. Directories of the machine and NFS exports,
// which others may use, stay as they are.
func (p *planner) fsGroup() error {
	i := p.spec.Image
	if p.t.fsGroup == nil {
		return nil
	}
	i.FSGroup = p.t.fsGroup
	i.Groups = append(i.Groups, fmt.Sprint(*i.FSGroup))
	for _, m := range p.c.Mounts {
		if m.Seed && !m.ReadOnly {
			i.GroupOwned = append(i.GroupOwned, entry.Source{Base: m.HostPath, Path: "."})
		}
	}
	return nil
}
