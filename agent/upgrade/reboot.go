package upgrade

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/wake"
)

// reopenFile holds the id of the boot after which the node is to take work again.
const reopenFile = "reopen-after-boot"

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
	command, note := m.rebootCommand(), filepath.Join(m.Config.DataDir, reopenFile)
	switch {
	case command == nil:
		return errors.New(noRebootCommand)
	case req.Boot == "":
		return errors.New("the kernel does not tell the id of its boot")
	case req.Boot != durable.BootID() || time.Since(m.rebooted) < time.Minute: // the order was repeated
		return nil
	case req.Reopen:
		if err := durable.WriteFile(note, []byte(req.Boot), 0o600); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if _, err := run(ctx, command[0], command[1:]...); err != nil {
		return errors.Join(fmt.Errorf("%s: %w", command[0], err), remove(note))
	}
	m.rebooted = time.Now()
	return nil
}

// AfterReboot calls reopen until it succeeds, if the order for the last reboot asked for that.
func (m *Machine) AfterReboot(ctx context.Context, reopen func() error) {
	note := filepath.Join(m.Config.DataDir, reopenFile)
	if boot, err := os.ReadFile(note); err != nil || string(boot) == durable.BootID() {
		return
	}
	for err := reopen(); err != nil; err = reopen() {
		m.Log.Warn("the node is still closed after its reboot", "error", err)
		if !wake.Sleep(ctx, 2*time.Second) {
			return
		}
	}
	if err := remove(note); err != nil {
		m.Log.Warn("the next start will open the node for work again", "error", err)
	}
}
