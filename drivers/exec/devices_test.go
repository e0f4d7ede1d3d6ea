package exec

import (
	"strings"
	"testing"

	"github.com/opencontainers/runc/libcontainer/configs"

	"github.com/steppe-project/steppe/drivers/oci"
)

func TestHooksThatWriteToTheMachineAreSkipped(t *testing.T) {
	machine := []*configs.Mount{oci.Bind("/etc", "/etc", true), oci.Bind("/usr", "/usr", true)}
	for line, want := range map[string]struct{ skipped, warned bool }{
		"nvidia-cdi-hook create-symlinks --link a::b":      {skipped: true},
		"nvidia-ctk hook update-ldcache":                   {skipped: true},
		"nvidia-cdi-hook enable-cuda-compat":               {skipped: true},
		"nvidia-cdi-hook update-application-profile":       {skipped: true},
		"nvidia-cdi-hook of-a-later-release":               {skipped: true, warned: true},
		"nvidia-cdi-hook disable-device-node-modification": {},
		"other-hook update-ldcache":                        {},
	} {
		var p planner
		args := strings.Fields(line)
		hook := configs.NewCommandHook(&configs.Command{Path: "/usr/bin/" + args[0], Args: args})
		if got := p.skips(hook, machine); got != want.skipped || (len(p.warnings) > 0) != want.warned {
			t.Errorf("%s: skipped = %t with warnings %q, want %+v", line, got, p.warnings, want)
		}
		if p.skips(hook, nil) {
			t.Errorf("%s is skipped although the task's directories are its own", line)
		}
	}
}
