package system

import (
	"context"
	"errors"
	"flag"
	"io"

	"github.com/steppe-project/steppe/command/base"
)

// Monitor is "monitor".
var Monitor = &base.Command{
	Name: "monitor", Synopsis: "Follow an agent's log",
	Long:    "Prints the agent's log from now on, until it is interrupted. You can ask for a more detailed level than the agent itself logs at.",
	Example: "steppe monitor -log-level debug",
	New:     func() base.Runner { return &monitor{} },
}

type monitor struct {
	level string
	json  bool
}

func (m *monitor) Flags(fs *flag.FlagSet) {
	fs.StringVar(&m.level, "log-level", "info", "Lines of at least this `level`: trace, debug, info, warn, error.")
	fs.BoolVar(&m.json, "json", false, "Print lines as JSON.")
}

func (m *monitor) Run(ctx context.Context, o *base.IO, _ []string) error {
	r, err := o.Client.Cluster().Monitor(ctx, m.level, m.json)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(o.Out, r)
	return unlessInterrupted(ctx, err)
}

// unlessInterrupted returns nil if ctx was cancelled, since Ctrl-C is the normal way to end a streaming command.
// These streams have no end of their own, so any other is an error.
func unlessInterrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	if err == nil {
		return errors.New("the agent has ended the stream: it may be stopping, or your token has expired or was deleted")
	}
	return err
}
