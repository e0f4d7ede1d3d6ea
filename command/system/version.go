package system

import (
	"context"
	"flag"
	"io"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/version"
	"github.com/steppe-project/steppe/packaging"
)

// Version is "version".
var Version = &base.Command{
	Name: "version", Synopsis: "Print the version", Offline: true,
	Long:    "Prints the version of this binary, not of the agent that -address names; that one is in server list and node status.",
	Example: "steppe version\nsteppe version -json\nsteppe version -licenses",
	New:     func() base.Runner { return &versionCmd{} },
}

type versionCmd struct {
	base.DataOptions
	licenses bool
}

func (v *versionCmd) Flags(fs *flag.FlagSet) {
	v.DataFlags(fs)
	fs.BoolVar(&v.licenses, "licenses", false, "Print the licences of Steppe and of all software that it contains.")
}

func (v *versionCmd) Run(_ context.Context, o *base.IO, _ []string) error {
	build := map[string]string{"Version": version.Number, "Revision": version.Commit, "BuildDate": version.Date}
	text := version.Full() + "\n"
	if v.licenses {
		notices, err := packaging.Notices()
		if err != nil {
			return err
		}
		build["Licenses"], text = notices, notices
	}
	if done, err := o.Data(v.DataOptions, build); done {
		return err
	}
	_, err := io.WriteString(o.Out, text)
	return err
}
