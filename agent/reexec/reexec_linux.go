// Package reexec runs the programs that an agent starts from its own binary, such as built-in
// plugins. They exist on Linux only.
package reexec

import (
	"slices"

	"github.com/steppe-project/steppe/agent/client/artifact"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/agent/reexec/envsource"
	"github.com/steppe-project/steppe/agent/reexec/welcome"
	"github.com/steppe-project/steppe/engine/build/builder"
)

// Main runs the program that the arguments name, and reports whether they name one.
func Main(args []string) bool {
	programs := []func([]string) bool{driverset.Main, artifact.Main, httpapi.Main, ingress.Main, welcome.Main, builder.Main, envsource.Main}
	return slices.ContainsFunc(programs, func(run func([]string) bool) bool { return run(args) })
}
