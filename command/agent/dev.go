package agent

import (
	"os"
	"path/filepath"

	"github.com/moby/sys/mountinfo"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/model"
)

// devDirs gives a dev agent a new directory below each configured one. That protects another agent that uses the configured
// directories, because a dev agent stops all tasks and removes all state that it finds. Call the returned function to remove
// the new directories, even after an error.
func devDirs(cfg *config.Config) (remove func(), err error) {
	var made []string
	remove = func() {
		for _, dir := range made {
			if !hasMounts(dir) {
				_ = os.RemoveAll(dir) // the agent has ended, and a leftover harms nobody
			}
		}
	}
	if cfg.DataDir == "" {
		if cfg.DataDir, err = filepath.Abs(os.TempDir()); err != nil {
			return remove, err
		}
	} else if cfg.PluginDir == "" {
		cfg.PluginDir = filepath.Join(cfg.DataDir, "plugins")
	}
	for _, dir := range []*string{&cfg.DataDir, &cfg.Client.StateDir, &cfg.Client.AllocDir} {
		if *dir == "" {
			continue
		}
		if *dir, err = newDirBelow(*dir); err != nil {
			return remove, model.Errorf(model.CodeInvalid, "the dev agent cannot make its directory: %w", err)
		}
		made = append(made, *dir)
	}
	return remove, nil
}

// hasMounts reports whether something may be mounted below a directory. Removing it would then delete the files of a
// volume that could not be unmounted.
func hasMounts(dir string) bool {
	real, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return true
	}
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(real))
	return err != nil || len(mounts) > 0
}

func newDirBelow(parent string) (string, error) {
	parent, err := filepath.Abs(parent)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(parent, 0o711); err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp(parent, "steppe-dev-")
	if err != nil {
		return "", err
	}
	return dir, os.Chmod(dir, 0o711) // tasks of other users must be able to traverse it
}
