package container

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

// terminationFile is in the task's private directory.
const terminationFile = "termination-log"

// terminationLog mounts an empty file to which the task can write its termination message.
func (p *planner) terminationLog() error {
	if p.t.terminationLog == "" {
		return nil
	}
	file := private(p.c, terminationFile)
	err := os.WriteFile(file, nil, 0o666)
	if err == nil {
		err = os.Chmod(file, 0o666)
	}
	if err != nil {
		return fmt.Errorf("termination_log: %w", err)
	}
	p.spec.Config.Mounts = append(p.spec.Config.Mounts, oci.Bind(file, filepath.Clean(p.t.terminationLog), false))
	return nil
}

// WaitTask implements plugins.TaskObserver. It emits the content of the task's termination_log as an event.
func (d *Driver) WaitTask(ctx context.Context, id string) (*plugins.ExitResult, error) {
	exit, err := d.Set.WaitTask(ctx, id)
	if err != nil {
		return nil, err
	}
	if t, err := d.Get(id); err == nil {
		if text := takeMessage(t.Config); text != "" {
			d.Emit(t.Config, "Termination message: "+text)
		}
	}
	return exit, nil
}

// takeMessage moves the file to where the agent reads it, so that only one of several waiters gets its text.
func takeMessage(c *plugins.TaskConfig) string {
	if os.Rename(private(c, terminationFile), filepath.Join(tasks.TaskDir(c), tasks.TerminationFile)) != nil {
		return ""
	}
	return strings.ToValidUTF8(strings.TrimSpace(tasks.TerminationMessage(tasks.TaskDir(c))), "?")
}
