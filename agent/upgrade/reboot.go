package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
)

const noRebootCommand = "its agent is not the systemd service steppe, and has no reboot_command in its configuration"

// rebootCommand has a default only for the machine's own service. Any other agent may be a guest, as in a container or a test.
func (m *Machine) rebootCommand() []string {
	if len(m.Config.RebootCommand) > 0 {
		return m.Config.RebootCommand
	}
	if groups, _ := os.ReadFile("/proc/self/cgroup"); os.Getuid() == 0 && strings.Contains(string(groups), ":/system.slice/steppe.service\n") {
		return []string{"systemctl", "reboot"}
	}
	return nil
}

func (m *Machine) reboot(ctx context.Context, req *msg.UpkeepRequest) error {
	command := m.rebootCommand()
	switch {
	case command == nil:
		return errors.New(noRebootCommand)
	case req.Boot == "":
		return errors.New("the kernel does not tell the id of its boot")
	case req.Boot != durable.BootID() || time.Since(m.rebooted) < time.Minute: // the order was repeated
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if _, err := run(ctx, command[0], command[1:]...); err != nil {
		return fmt.Errorf("%s: %w", command[0], err)
	}
	m.rebooted = time.Now()
	return nil
}
