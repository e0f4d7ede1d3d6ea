// Package reexec runs the programs that an agent starts from its own binary, such as built-in
// plugins. They exist on Linux only.
package reexec

import (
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
	return driverset.Main(args) || artifact.Main(args) || httpapi.Main(args) || ingress.Main(args) ||
		welcome.Main(args) || builder.Main(args) || envsource.Main(args)
}
