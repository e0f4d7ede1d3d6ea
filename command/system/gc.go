// Package system implements the commands that are about the whole cluster or the binary.
package system

import (
	"context"

	"github.com/steppe-project/steppe/command/base"
)

// GC is "system gc".
var GC = &base.Command{
	Name: "system gc", Synopsis: "Run garbage collection now",
	Long: "Deletes finished batch jobs, evaluations and allocations, and nodes that are down, regardless of their age. The servers " +
		"also do this automatically, for those that are old enough. Stopped jobs and the trash stay.",
	Example: "steppe system gc",
	New:     base.Plain(collectGarbage),
}

func collectGarbage(ctx context.Context, o *base.IO, _ []string) error {
	if err := o.Client.Cluster().GC(ctx); err != nil {
		return err
	}
	o.Say("Garbage collection has started")
	return nil
}
