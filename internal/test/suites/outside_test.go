package suites

import (
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

func TestOutsideAPIClient(t *testing.T) {
	tier.CI(t, tier.Root)
	tier.Run(t, "env", "-C", "compat", "../bin/runtests", "go", "-count=1", "./...")
}

func TestSuiteOfTheOutsideAPIClient(t *testing.T) {
	tier.Accept(t, tier.Root)
	tier.Run(t, "compat/suite.sh")
}

func TestCSISanity(t *testing.T) {
	tier.Accept(t, tier.Root)
	tier.Run(t, "internal/test/csiplugin/sanity.sh")
}
