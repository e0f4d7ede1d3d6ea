//go:build !linux

package cluster

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/base"
)

// initCmd can only set up other machines.
type initCmd struct {
	options
	overSSH
}

func newInit() base.Runner { return &initCmd{} }

func (c *initCmd) Flags(fs *flag.FlagSet) {
	c.options.Flags(fs)
	c.foundingFlags(fs, new(firstNetwork))
	c.overSSH.Flags(fs)
}

func (c *initCmd) Run(ctx context.Context, o *base.IO, args []string) error {
	if !namesMachines(args) {
		return refuse("agents run on Linux: name the machines, as in steppe init root@a. For an example job: steppe job init")
	}
	return c.overSSH.run(ctx, o, &c.options, args)
}
