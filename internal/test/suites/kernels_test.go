package suites

import (
	"runtime"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// This machine's kernel may be newer than those of servers. Debian 12's User-Mode-Linux is 6.1, and has cgroup v2.
func TestContainersOnAStockKernel(t *testing.T) {
	tier.CI(t, tier.Root)
	onStockKernel(t, "-run", "^(TestWhoTheTaskIs|TestVolumes|TestKeptLayer|TestLimits|TestStopSignalAndExec)$", "./drivers/container")
}

func TestDriversOnAStockKernel(t *testing.T) {
	tier.Rotating(t, tier.Root)
	onStockKernel(t)
}

func onStockKernel(t *testing.T, args ...string) {
	if runtime.GOARCH != "amd64" || tier.Command("internal/tools/setup/setup.sh", "user-mode-linux").Run() != nil {
		tier.Excuse(t, "the distribution has no User-Mode-Linux for this machine")
	}
	tier.Run(t, append([]string{"internal/test/cgroup2/run.sh"}, args...)...)
}

func TestVMServer(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/server.sh")
}

func TestVMSSH(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/ssh.sh")
}

func TestVMUpgrade(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/upgrade.sh")
}

func TestVMNFS(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/nfs.sh")
}

func TestVMBuild(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/build.sh")
}

func TestVMBackup(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/backup.sh")
}

func TestVMNetwork(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/network.sh")
}

func TestVMIPv6(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/ipv6.sh")
}

func TestVMUserns(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/userns.sh")
}

func TestVMArm64(t *testing.T) {
	tier.Rotating(t, tier.Root)
	tier.Run(t, "internal/test/vm/arm64.sh")
}
