package remote

import (
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model/builds"
)

// causeFinder reads a build's log for causes of a failure that another version of the language would not mend.
type causeFinder struct{ found bool }

// Write implements io.Writer. It misses a phrase that two writes share, which only costs a needless hint.
func (c *causeFinder) Write(output []byte) (int, error) {
	c.found = c.found || errtext.BuildLacksInput().Match(output)
	return len(output), nil
}

// mayBeVersion reports whether the language's version can be why a build has failed. That takes a command that ran and failed by
// itself, and not an image that could not be pulled, a lack of memory or a lost node.
func (c *causeFinder) mayBeVersion(b *builds.Build) bool {
	return b.Status == builds.Failed && errtext.StepExited().MatchString(b.Reason) && !c.found
}
