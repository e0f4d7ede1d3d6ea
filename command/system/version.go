package system

import (
	"context"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/version"
)

// Version is "version".
var Version = &base.Command{
	Name: "version", Synopsis: "Print the version", Offline: true,
	Long:    "Prints the version of this binary, not of the agent that -address names; that one is in server list and node status.",
	Example: "steppe version\nsteppe version -json",
	New:     base.WithData(printVersion),
}

func printVersion(_ context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	build := map[string]string{"Version": version.Number, "Revision": version.Commit, "BuildDate": version.Date}
	if done, err := o.Data(data, build); done {
		return err
	}
	o.Print("%s", version.Full())
	return nil
}
