package bridge

import (
	"os"
	"testing"

	"github.com/steppe-project/steppe/drivers/network/tunnel"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/suite"
)

func newNetwork(dir string) plugins.Network { return New(dir) }

func TestMain(m *testing.M) {
	if !tunnel.Main(os.Args) {
		suite.NetworkMain(m, newNetwork)
	}
}

func TestConformance(t *testing.T) {
	tier.CI(t)
	suite.AllNetwork(t, newNetwork, suite.NetworkOptions{})
}
